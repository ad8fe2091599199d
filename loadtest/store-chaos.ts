/**
 * `npm run bench -- store-chaos`: the troubles of the year's benchmark, two at a time, must lose no acknowledged write.
 * With `--steady`, backups and busy cores must take no server of PostgreSQL out.
 */
import { spawn } from 'node:child_process'
import { availableParallelism } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { Command } from 'commander'
import { type Random, randomInt, sample, seededRandom } from '../src/base/world.ts'
import { STORE_PORT } from '../src/setup/store-steps.ts'
import type { Repair } from '../test/helpers/bad-links.ts'
import { leash } from '../test/helpers/leash.ts'
import { countOption } from './options.ts'
import { progress } from './report.ts'
import type { Cluster } from './year/cluster.ts'
import { DirectWrites } from './year/direct-writes.ts'
import { BAD_LINKS, backUp, cutPower } from './year/events.ts'
import { ROLES } from './year/managed-store.ts'
import { awaitHealing, logsOption, NEEDS, onStage, type Stage } from './year/stage.ts'

/** The watcher acts only after ten calm seconds, and some rounds should begin before that. */
const CALM_MS_MAX = 25_000
const GAP_MS_MAX = 6_000
const LASTING_MS = { min: 5_000, max: 25_000 }
const BACKUP_GAP_MS = 60_000

interface Options {
  readonly minutes: number
  readonly seed: number
  readonly steady?: boolean
  readonly logs?: string
}

type Trouble = (cluster: Cluster, machine: string) => Promise<Repair>

const TROUBLES: Record<string, Trouble> = {
  ...Object.fromEntries(
    Object.entries(BAD_LINKS).map(([name, begin]): [string, Trouble] => [
      name,
      (cluster, machine) => begin(cluster.indexOf(machine)),
    ]),
  ),
  'a power cut': cutPower,
  async 'a reboot'(cluster, machine) {
    // The members would wait for each other, and the two troubles would not overlap.
    await cluster.store.shutDown(machine)
    cluster.machines.cut(cluster.indexOf(machine))
    return async () => {
      cluster.machines.mend(cluster.indexOf(machine))
      cluster.store.boot(machine)
    }
  },
}

/** Two troubles begin and end at two machines, each at a drawn moment. In one round of four, the watcher is killed, too. */
async function playPair(cluster: Cluster, random: Random): Promise<void> {
  const roles = sample(random, ROLES, 2)
  const machines = await Promise.all(roles.map((role) => cluster.machineOf(role)))
  const killsWatcher = randomInt(random, 4) === 0
  const plays = roles.map(async (role, i) => {
    const name = sample(random, Object.keys(TROUBLES), 1)[0]!
    const beginMs = randomInt(random, GAP_MS_MAX)
    const lastsMs = LASTING_MS.min + randomInt(random, LASTING_MS.max - LASTING_MS.min)
    progress(`  after ${beginMs} ms, for ${lastsMs} ms: ${name} at the ${role}`)
    await sleep(beginMs)
    cluster.note(`BEGINS ${name} at the ${role}, ${machines[i]}`)
    const repair = await TROUBLES[name]!(cluster, machines[i]!)
    const watcher = cluster.store.watcher?.pid
    if (killsWatcher && i === 0 && watcher !== undefined) process.kill(watcher, 'SIGKILL')
    await sleep(lastsMs)
    cluster.note(`REPAIR of ${machines[i]}`)
    await repair()
  })
  await Promise.all(plays)
}

async function playPairs({ cluster, clients }: Stage, endMs: number, seed: number) {
  const random = seededRandom(seed)
  for (let round = 1; performance.now() < endMs; round++) {
    progress(`round ${round}`)
    await playPair(cluster, random)
    await cluster.machineOf('standby')
    await sleep(randomInt(random, CALM_MS_MAX))
  }
  if (await awaitHealing(clients)) throw new Error('the harm outlasts the last round')
}

async function staySteady({ cluster, faults }: Stage, endMs: number): Promise<void> {
  const changes = () =>
    cluster.store.askMonitor<{ text: string }>(
      "SELECT eventtime || ' ' || description AS text FROM pgautofailover.event WHERE description LIKE 'Setting goal%' ORDER BY eventid",
    )
  const { length: before } = await changes()
  const loops = Array.from({ length: availableParallelism() }, () =>
    spawn('sh', ['-c', 'while :; do :; done'], { stdio: 'ignore' }),
  )
  for (const loop of loops) leash(loop)
  let backups = 0
  try {
    for (; performance.now() < endMs; backups++) {
      await backUp(cluster)
      await sleep(BACKUP_GAP_MS)
    }
  } finally {
    for (const loop of loops) loop.kill('SIGKILL')
  }
  const happened = (await changes()).slice(before)
  console.log(
    `${backups} backups beside ${loops.length} busy loops, ${happened.length} changes of roles`,
  )
  faults.push(...happened.map(({ text }) => text))
}

const options = new Command('npm run bench -- store-chaos')
  .description(
    "Break two of PostgreSQL's machines at a time, and look for each acknowledged write.",
  )
  .addOption(countOption('--minutes <n>', 'how long', 10))
  .addOption(countOption('--seed <n>', 'draws the troubles and their moments', 1))
  .option('--steady', 'break nothing, and check that backups and busy cores cause no failover')
  .addOption(logsOption())
  .addHelpText('after', `\n${NEEDS}`)
  .parse()
  .opts<Options>()

const { faults, logsNote } = await onStage(
  { programs: ['workers', 'orders'], logs: options.logs },
  async (stage) => {
    const writes = await new DirectWrites(stage.cluster.store.hosts, STORE_PORT).start()
    const endMs = performance.now() + options.minutes * 60_000
    try {
      await (options.steady ? staySteady(stage, endMs) : playPairs(stage, endMs, options.seed))
    } finally {
      await writes.stop()
    }
    const lost = await writes.lost()
    console.log(`${lost.length} of ${writes.count} acknowledged direct writes are lost`)
    if (lost.length > 0) stage.faults.push(`these direct writes are lost: ${lost.join(', ')}`)
  },
)
console.log([...faults.map((fault) => `FAULT: ${fault}`), logsNote].join('\n') || 'no fault')
process.exitCode = faults.length > 0 ? 1 : 0
