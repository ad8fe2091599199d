/** Sets up the cluster of `aries setup` with its clients, and looks for each write at the end. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Option } from 'commander'
import { isInstalled } from '../../test/addresses/programs.ts'
import { enterOwnNetwork } from '../own-network.ts'
import { progress } from '../report.ts'
import { Clients, type Harms } from './clients.ts'
import { Cluster } from './cluster.ts'
import { busyPercentDuring, EXCESS_PERCENT_MAX, findRate, RATE_MIN } from './cores.ts'
import { startUpstream } from './upstream.ts'
import type { ProgramName } from './year.ts'

/** The harm has ended when a stretch has none. A stretch outlasts a flap of a link. */
export const STRETCH_MS = 12_000
export const STRETCHES_MAX = 5
/** A new rate runs for the first time, and is then measured for the second. */
const RATE_MS = { settling: 2_000, measured: 10_000 }
export const NEEDS =
  'Needs root and `apt-get install nftables iputils-ping pg-auto-failover-cli postgresql-15-auto-failover`.'

export interface Conditions {
  readonly programs: readonly ProgramName[]
  /** Requests keep at least this percentage of the cores busy. */
  readonly busy?: number | undefined
  /** Without `busy`, this multiplies the requests. */
  readonly rate?: number | undefined
  readonly trial?: string | undefined
}

export interface Stage {
  readonly cluster: Cluster
  readonly clients: Clients
  /** Takes what has gone wrong. */
  readonly faults: string[]
}

type Act = (stage: Stage) => Promise<void>

export const logsOption = (): Option =>
  new Option('--logs <folder>', 'keep the logs of the members, the commands and the clients')

const isHarmless = (harms: Harms): boolean =>
  [...harms.values()].every(({ outageSeconds }) => outageSeconds === 0)

/** Waits until the harm has ended. If it does not end, resolves with that of the last stretch. */
export async function awaitHealing(clients: Clients): Promise<Harms | undefined> {
  for (let stretch = 1; ; stretch++) {
    const harms = clients.count()
    await sleep(STRETCH_MS)
    if (isHarmless(harms()) && !clients.areWaiting) return undefined
    if (stretch === STRETCHES_MAX) return harms()
  }
}

/** Resolves with the faults, whether it has looked for each write, and with a sentence on the logs if they are kept. */
export async function onStage(
  { logs, ...conditions }: Conditions & { readonly logs?: string | undefined },
  act: Act,
) {
  if (process.getuid?.() !== 0 || !['nft', 'ping', 'pg_autoctl'].every(isInstalled)) {
    progress(`error: ${NEEDS}`)
    process.exit(1)
  }
  // For the process in that network. V8's main thread spins until a helper thread has swept the heap. At the priority
  // below, it would take a whole core from the cluster for that, and from the helper, too.
  process.execArgv.push('--single-threaded-gc')
  await enterOwnNetwork()
  // Clients that wait for a core would send less, and measure their own delay. Their CPU time still counts as load.
  execFileSync('chrt', ['--reset-on-fork', '--rr', '--pid', '1', `${process.pid}`])
  const folder = resolve(logs ?? mkdtempSync(join(tmpdir(), 'aries-year-')))
  mkdirSync(folder, { recursive: true })
  const faults: string[] = []
  let isAudited = false
  try {
    await perform(conditions, folder, faults, act)
    isAudited = true
  } catch (error) {
    faults.push((error as Error).message)
  }
  const keepsLogs = logs !== undefined || faults.length > 0
  if (!keepsLogs) rmSync(folder, { recursive: true })
  return {
    faults,
    isAudited,
    logsNote: keepsLogs ? `The logs are in ${folder}; begin with year.log.` : '',
  }
}

/** Leaves the clients at the rate of the first play. */
async function setLoad(clients: Clients, busy: number): Promise<void> {
  await findRate(busy, async (tried) => {
    clients.setRate(tried)
    await sleep(RATE_MS.settling)
    const percent = await busyPercentDuring(sleep(RATE_MS.measured))
    progress(`--rate ${tried}: ${clients.perSecond} pieces of work a second, ${percent} % busy`)
    if (tried === RATE_MIN && percent > busy + EXCESS_PERCENT_MAX)
      progress(`warning: the machine is not calm, or too small for --busy ${busy}`)
    return percent
  })
}

async function perform(conditions: Conditions, folder: string, faults: string[], act: Act) {
  const { programs, busy, rate = 1, trial } = conditions
  await using stack = new AsyncDisposableStack()
  for (const signal of ['SIGINT', 'SIGTERM']) {
    // The terminal and the process outside of this network both send the signal.
    process.on(
      signal,
      () => stack.disposed || void stack.disposeAsync().then(() => process.exit(1)),
    )
  }
  const cluster = stack.adopt(await Cluster.create(folder, trial), (each) => each.stop())
  const upstream = stack.adopt(await startUpstream(), (each) => each.stop())
  progress('setting up PostgreSQL and three machines')
  await cluster.start()
  const clients = stack.adopt(new Clients(busy === undefined ? rate : RATE_MIN), (each) =>
    each.stop(),
  )
  await clients.start(programs, upstream, (text) => cluster.note(text))
  await awaitHealing(clients)
  await clients.awaitFullLoad()
  if (busy !== undefined) await setLoad(clients, busy)
  if (await awaitHealing(clients)) throw new Error('the clients suffer without an event')
  await act({ cluster, clients, faults })
  progress('looking for each write')
  await clients.endLoad()
  // A write that is only in the memory of its worker must not pass.
  await cluster.crashNodes()
  faults.push(...(await clients.audit()), ...cluster.audit())
}
