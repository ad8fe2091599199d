/** `npm run bench -- availability`: what failures of networks cost clients, in network namespaces. */
import { setTimeout as sleep } from 'node:timers/promises'
import { isInstalled } from '../test/addresses/programs.ts'
import { until } from '../test/helpers/until.ts'
import { type Event, SCENES, type Scene } from './availability/scenes.ts'
import { type Harm, PATIENCE_MS, Traffic } from './availability/traffic.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { startOrigin } from './handover/systems.ts'
import { listOption } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

type Part = keyof typeof SCENES
const PARTS = Object.keys(SCENES) as Part[]
const SYSTEMS = ['lan', 'local', 'haproxy']
/** Each failure lasts at least this long, and then until all clients are served. */
const FAILURE_MS = 8_000
/** All machines have found each other after this. */
const SETTLE_MS = 6_000

interface Options extends RunOptions {
  readonly only?: typeof PARTS
  readonly systems?: readonly string[]
}

export interface AvailabilityRow extends Harm {
  readonly part: Part
  readonly system: string
  readonly event: string
  readonly traffic: string
  /** `repair`: clients were not served again while the failure lasted. */
  readonly endedBy: 'itself' | 'repair'
}

async function awaitService(traffic: Traffic): Promise<void> {
  if (!(await traffic.isServedWithin(8 * PATIENCE_MS)))
    throw new Error('the clients are not served')
}

/** The harm includes that of the repair. */
async function measure({ rig, address }: Scene, traffic: Traffic, event: Event) {
  await until('one machine has the address', () => rig.machinesWith(address).length === 1)
  const [holder] = rig.machinesWith(address)
  await awaitService(traffic)
  traffic.takeHarm()
  const repair = await event.begin(holder!, rig.ids.find((id) => id !== holder)!)
  await sleep(FAILURE_MS)
  const endedBy = (await traffic.isServedWithin(PATIENCE_MS)) ? 'itself' : 'repair'
  repair()
  await sleep(SETTLE_MS)
  await awaitService(traffic)
  return traffic.takeHarm().map((harm) => ({ event: event.name, ...harm, endedBy }) as const)
}

function faultOf(row: AvailabilityRow): string | undefined {
  if (row.endedBy === 'repair') return 'not served before the repair'
  return row.hung > 0 ? 'clients hang' : undefined
}

async function play(part: Part, system: string, faults: string[]) {
  const preset = system === 'haproxy' ? undefined : system
  const cleanUps: (() => unknown)[] = []
  const rows: AvailabilityRow[] = []
  try {
    const scene = await SCENES[part]({ preset, cleanUps })
    const { length } = faults
    cleanUps.push(() => faults.length > length && progress(scene.rig.logs(200)))
    await sleep(SETTLE_MS)
    const traffic = new Traffic(scene.address)
    cleanUps.push(() => traffic.stop())
    await awaitService(traffic)
    for (const event of scene.events) {
      progress(`${system}: ${event.name}`)
      for (const harm of await measure(scene, traffic, event)) {
        rows.push({ part, system, ...harm })
        const fault = preset && faultOf(rows.at(-1)!)
        if (fault) faults.push(`${system}, ${event.name}, ${harm.traffic}: ${fault}`)
      }
    }
  } catch (error) {
    faults.push(`${system}, ${part}: ${(error as Error).message}`)
  }
  for (const cleanUp of cleanUps.toReversed()) await cleanUp()
  return rows
}

async function run(options: Options): Promise<Outcome> {
  await enterOwnNetwork()
  const hasPeer = ['haproxy', 'keepalived'].every(isInstalled)
  const { only = PARTS, systems = SYSTEMS } = options
  const possible = systems.filter((system) => hasPeer || system !== 'haproxy')
  const origin = await startOrigin()
  const faults: string[] = []
  const rows = await inRounds(options.rounds, async () => {
    const round: AvailabilityRow[] = []
    for (const part of only) {
      for (const system of possible) round.push(...(await play(part, system, faults)))
    }
    return round
  })
  origin.kill()
  const keys = ['system', 'event', 'traffic', 'failed', 'closed', 'hung'] as const
  const table = formatTable(rows, [
    ...keys.map((key) => ({ key, title: key })),
    { key: 'outageMs', title: 'outage ms', spread: true },
    { key: 'endedBy', title: 'ended by' },
  ])
  const hint =
    possible.length < systems.length ? 'for the peer: apt-get install haproxy keepalived' : ''
  return { rows, paragraphs: [table, hint], faults }
}

await runBenchmark<Options>({
  options: [
    listOption('--only', 'what fails', PARTS),
    listOption('--systems', 'Aries with a preset of gossip, or HAProxy with keepalived', SYSTEMS),
  ],
  rounds: 1,
  quick: { only: ['commands'], systems: ['lan'] },
  help: 'Needs root and `apt-get install nftables curl`.',
  run,
})
