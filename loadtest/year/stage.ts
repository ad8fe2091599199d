/** Sets up the cluster of the production guide with its clients, and looks for each write at the end. */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { cpus, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { Option } from 'commander'
import { isInstalled } from '../../test/addresses/programs.ts'
import { enterOwnNetwork } from '../own-network.ts'
import { progress } from '../report.ts'
import { Clients, type Harms } from './clients.ts'
import { Cluster } from './cluster.ts'
import { busyPercentBetween } from './cores.ts'
import { startUpstream } from './requests.ts'
import type { ProgramName } from './year.ts'

/** The harm has ended when a stretch has none. A stretch outlasts a flap of a link, and the wait before a failback. */
export const STRETCH_MS = 12_000
export const STRETCHES_MAX = 5
export const NEEDS =
  'Needs root and `apt-get install nftables iputils-ping pg-auto-failover-cli postgresql-15-auto-failover`.'

export interface Stage {
  readonly cluster: Cluster
  readonly clients: Clients
  /** Takes what has gone wrong. */
  readonly faults: string[]
  /** How busy the cores were before the first event. */
  readonly calmBusyPercent: number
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
  programs: readonly ProgramName[],
  logs: string | undefined,
  act: Act,
) {
  if (process.getuid?.() !== 0 || !['nft', 'ping', 'pg_autoctl'].every(isInstalled)) {
    progress(`error: ${NEEDS}`)
    process.exit(1)
  }
  await enterOwnNetwork()
  const folder = resolve(logs ?? mkdtempSync(join(tmpdir(), 'aries-year-')))
  mkdirSync(folder, { recursive: true })
  const faults: string[] = []
  let isAudited = false
  try {
    await perform(programs, folder, faults, act)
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

async function perform(
  programs: readonly ProgramName[],
  folder: string,
  faults: string[],
  act: Act,
) {
  await using stack = new AsyncDisposableStack()
  for (const signal of ['SIGINT', 'SIGTERM']) {
    // The terminal and the process outside of this network both send the signal.
    process.on(
      signal,
      () => stack.disposed || void stack.disposeAsync().then(() => process.exit(1)),
    )
  }
  const cluster = stack.adopt(await Cluster.create(folder), (each) => each.stop())
  const upstream = stack.adopt(await startUpstream(), (each) => each.stop())
  progress('setting up PostgreSQL and three machines')
  await cluster.start()
  const clients = stack.adopt(new Clients(), (each) => each.stop())
  await clients.start(programs, upstream.events, (text) => cluster.note(text))
  const cores = cpus()
  await awaitHealing(clients)
  await clients.awaitFullLoad()
  const calmBusyPercent = busyPercentBetween(cores, cpus())
  progress(`without an event, the cores are ${calmBusyPercent} % busy`)
  await act({ cluster, clients, faults, calmBusyPercent })
  progress('looking for each write')
  await clients.endLoad()
  // A write that is only in the memory of its worker must not pass.
  await cluster.crashNodes()
  faults.push(...(await clients.audit()))
}
