/**
 * `npm run bench -- chaos`: runs a cluster of real processes under load while nodes, hosts, pools and the
 * front are killed, paused, drained, moved and restarted. Checks the answers: no acknowledged write
 * is lost, nothing is applied twice, every worker's history is linearizable, and no request fails
 * while nothing is broken. Exits with 1 when a check fails.
 */
import { writeFileSync } from 'node:fs'
import { Command, InvalidArgumentError, Option } from 'commander'
import { writableFile } from '../src/cli/terminal/report-file.ts'
import { PRESETS, type PresetName } from '../src/gossip/presets.ts'
import { addressChaos, networkOf } from '../test/addresses/chaos.ts'
import { FAILOVERS } from '../test/chaos/failover.ts'
import { releaseChaos } from '../test/chaos/releases/run.ts'
import { type ChaosResult, chaos } from '../test/chaos/run.ts'
import { quantile } from '../test/helpers/load.ts'
import { canMakeMachines, inOwnNetwork } from '../test/helpers/machines.ts'
import { enterOwnNetwork } from './own-network.ts'
import { progress, writeJson } from './report.ts'

const QUICK_MS = 30_000
const PAUSE_MS_MAX = 8_000
const RECOVERY_MS = 30_000

interface Options {
  readonly minutes: number
  readonly seed?: number
  readonly store: 'sqlite' | 'postgres'
  readonly json?: string
  readonly history?: string
  readonly quick?: boolean
  readonly only: string
  readonly preset?: PresetName
  readonly rate: number
  readonly guests: number
  readonly keep?: boolean
  readonly addresses?: boolean
  readonly passOn?: boolean
  readonly releases?: boolean
}

function print(result: Omit<ChaosResult, 'history'>): void {
  const { recoveriesMs, failoversMs, failures, violations, details, ...counts } = result
  console.log(
    Object.entries(counts)
      .map(([name, value]) => `${name} ${value}`)
      .join(', '),
  )
  const ms = (q: number): string => quantile(recoveriesMs, q).toFixed(0)
  console.log(
    `recovered after ${recoveriesMs.length} faults: p50 ${ms(0.5)} ms, longest ${ms(1)} ms`,
  )
  for (const kind of FAILOVERS) {
    const times = failoversMs[kind]
    if (times.length === 0) continue
    const at = (q: number): string => quantile(times, q).toFixed(0)
    console.log(
      `${kind}: ${times.length} workers, served again after p50 ${at(0.5)} ms, p90 ${at(0.9)} ms, p99 ${at(0.99)} ms, longest ${at(1)} ms`,
    )
  }
  for (const [what, count] of Object.entries(failures)) console.log(`  ${count} × ${what}`)
  console.log(violations.length === 0 ? 'no violation' : `${violations.length} violations`)
  if (details !== '') console.log(details)
}

async function main(options: Options): Promise<number> {
  const seed = options.seed ?? Math.floor(Math.random() * 2 ** 31)
  const store = options.releases ? 'postgres' : options.store
  if (options.addresses) {
    // The program runs again in that network, and has to draw the same.
    if (options.seed === undefined) process.argv.push('--seed', String(seed))
    await enterOwnNetwork({}, { isContainer: networkOf(seed).includes('unprivileged containers') })
  } else if (store === 'postgres') {
    const code = await inOwnNetwork()
    if (code !== undefined) return code
    if (!canMakeMachines())
      progress('machines are not cut off: network namespaces cannot be created here')
  }
  const stop = new AbortController()
  for (const signal of ['SIGINT', 'SIGTERM'] as const) process.on(signal, () => stop.abort())
  const ms = options.quick ? QUICK_MS : options.minutes * 60_000
  progress(`seed ${seed}, store ${store}`)
  if (options.addresses) {
    const { logs, ...row } = await addressChaos({
      ...options,
      seed,
      ms,
      progress,
      signal: stop.signal,
    })
    if (stop.signal.aborted) {
      progress(`interrupted after ${row.faults} faults`)
      process.exit(130)
    }
    const { faults, answers, lostConnections, violations } = row
    console.log(
      `faults ${faults}, answers ${answers}, connections lost with their front ${lostConnections}`,
    )
    console.log(violations.length === 0 ? 'no violation' : [...violations, logs].join('\n'))
    if (options.json) writeJson(options.json, [row])
    return violations.length === 0 ? 0 : 1
  }
  if (options.releases) {
    const row = await releaseChaos({ ...options, seed, ms, progress, signal: stop.signal })
    if (stop.signal.aborted) process.exit(130)
    const { rounds, acknowledged, outcomes, recoveriesMs, violations } = row
    const longestMs = Math.max(0, ...recoveriesMs).toFixed(0)
    console.log(
      `rounds ${rounds}, acknowledged writes ${acknowledged}, longest healing ${longestMs} ms`,
    )
    for (const [what, count] of Object.entries(outcomes)) console.log(`  ${count} × ${what}`)
    console.log(violations.length === 0 ? 'no violation' : violations.join('\n'))
    if (options.json) writeJson(options.json, [row])
    return violations.length === 0 ? 0 : 1
  }
  const result = await chaos({
    seed,
    ms,
    store,
    nodes: 3,
    fronts: 2,
    only: options.only,
    pauseMsMax: PAUSE_MS_MAX,
    recoveryMs: RECOVERY_MS,
    perSecond: options.rate,
    clients: 12,
    guests: options.guests,
    ...(options.preset && { preset: options.preset }),
    ...(options.keep && { keep: true }),
    progress,
    signal: stop.signal,
  }).catch((error: unknown) => {
    if (stop.signal.aborted) process.exit(130)
    throw error
  })
  const { history, ...row } = result
  print(row)
  if (options.json) writeJson(options.json, [row])
  if (options.history) writeFileSync(options.history, history)
  return result.violations.length === 0 ? 0 : 1
}

function positive(text: string): number {
  const value = Number(text)
  if (!(value > 0)) throw new InvalidArgumentError('must be a number above 0')
  return value
}

const program = new Command('chaos')
  .description('Break a cluster of real processes under load and check what it answered.')
  .option('--minutes <n>', 'how long', positive, 2)
  .option('--seed <n>', 'repeat the faults of an earlier run', positive)
  .addOption(
    new Option('--store <kind>', 'store for the state')
      .choices(['sqlite', 'postgres'])
      .default('sqlite'),
  )
  .option('--rate <n>', 'requests per second', positive, 150)
  .option('--guests <n>', 'WebSockets with durable sessions, five in a room', positive, 20)
  .option('--only <text>', 'run only faults and events whose name contains this text', '')
  .addOption(
    new Option('--preset <name>', 'gossip timing preset, instead of the default').choices(
      Object.keys(PRESETS),
    ),
  )
  .addOption(
    new Option(
      '--addresses',
      'drain, kill and cut off fronts with virtual addresses instead (root)',
    ).conflicts(['store', 'rate', 'guests', 'keep', 'history']),
  )
  .addOption(
    new Option('--pass-on', 'as --addresses, with `front.passOn`').implies({ addresses: true }),
  )
  .addOption(
    new Option(
      '--releases',
      'push, try, undo and roll back releases amid faults instead',
    ).conflicts(['addresses', 'store', 'rate', 'guests', 'history']),
  )
  .option('--quick', 'half a minute')
  .option('--keep', 'keep logs and store even when no check failed')
  .option('--json <file>', 'also write the figures to this file', writableFile)
  .option(
    '--history <file>',
    'write every operation to this file, for external checkers',
    writableFile,
  )
  .action(async (options: Options) => {
    process.exitCode = await main(options)
  })
await program.parseAsync()
