/** Drains, restarts, kills and cuts off fronts that share addresses, while clients check every byte. */
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { formatAddress } from '../../src/base/address.ts'
import type { PresetName } from '../../src/gossip/presets.ts'
import { until } from '../helpers/until.ts'
import { allAnswered, Chance, type CheckedClient, everyClient, failuresOf } from './clients.ts'
import {
  addFirewalls,
  addOuter,
  OUTER_ADDRESS,
  OUTER_ADDRESS6,
  type Repair,
  type Side,
  silence,
  translateClients,
  unplug,
} from './network.ts'
import { ADDRESS, ADDRESS6, PORTS, Rig } from './rig.ts'

const FEATURES = ['NAT', 'firewalls', 'second network', 'unprivileged containers'] as const
/** A front announces an address for 4 s after it has taken it, and looks at that timer five times a second. */
const ANNOUNCING_MS = 4_300

/** What the network of a run has. */
export function networkOf(seed: number): (typeof FEATURES)[number][] {
  const chance = new Chance(`network ${seed}`)
  return FEATURES.filter(() => chance.below(2) === 0)
}

interface Site {
  readonly rig: Rig
  readonly addresses: readonly string[]
  /** The network of the addresses. */
  readonly side: Side
  readonly chance: Chance
  /** A fault adds the addresses of other fronts whose clients may lose their connections. */
  readonly alsoHit: Set<string>
}

export interface AddressChaosOptions {
  readonly seed: number
  readonly ms: number
  /** Only faults whose name contains this text. */
  readonly only: string
  readonly preset?: PresetName | undefined
  readonly passOn?: boolean | undefined
  readonly progress: (line: string) => void
  readonly signal: AbortSignal
}

export interface AddressChaosResult {
  readonly faults: number
  readonly answers: number
  /** Those that ended with the front that had them. */
  readonly lostConnections: number
  readonly violations: readonly string[]
  readonly logs: string
}

interface Fault {
  /** The clients of the addresses that the front holds may lose their connections. */
  readonly isCrash?: true
  run(site: Site, id: string): Promise<unknown>
}

async function kill(rig: Rig, id: string): Promise<void> {
  await rig.end(id, 'SIGKILL', (await rig.status(id)).pid)
}

/** Resolves when other fronts serve all addresses. */
async function takenFrom({ addresses }: Site, id: string): Promise<void> {
  for (const address of addresses) {
    const url = `http://${formatAddress(address, PORTS.http)}/front`
    await until(`${address} has left ${id}`, async () => {
      const { headers } = await fetch(url, { method: 'HEAD', signal: AbortSignal.timeout(1_000) })
      return headers.get('aries-node') !== id
    })
  }
}

/** The addresses that the front has taken without a move since that time. */
function takenSince(rig: Rig, id: string, sinceMs: number): string[] {
  const lines = rig
    .log(id)
    .split('\n')
    .filter((line) => line.includes('"address taken"'))
  return lines
    .map((line) => JSON.parse(line) as { time: string; address: string })
    .flatMap(({ time, address }) => (Date.parse(time) >= sinceMs ? [address] : []))
}

/**
 * A front that receives nothing cannot tell that from the death of the others, so it takes their addresses. If its port
 * returns while it announces them, it draws their clients and resets them. At no other time may it do so.
 */
function outage(begin: (site: Site, id: string) => Repair): Fault {
  return {
    isCrash: true,
    async run(site, id) {
      const repair = begin(site, id)
      await takenFrom(site, id)
      if (site.chance.below(2) === 0) await sleep(ANNOUNCING_MS + site.chance.below(ANNOUNCING_MS))
      const excusedSinceMs = Date.now() - ANNOUNCING_MS
      repair()
      await until(`${id} is back`, async () => {
        const { addresses, notes } = await site.rig.status(id)
        return (
          addresses!.every(({ whyNot }) => whyNot === null) && !/silent|cut off/.test(String(notes))
        )
      })
      for (const address of takenSince(site.rig, id, excusedSinceMs)) site.alsoHit.add(address)
    },
  }
}

const FAULTS: Readonly<Record<string, Fault>> = {
  drain: {
    async run({ rig }, id) {
      await rig.succeed(id, 'drain', id)
      await rig.succeed(id, 'undrain', id)
    },
  },
  restart: { run: ({ rig }, id) => rig.succeed('n1', 'restart', id) },
  stop: {
    async run({ rig }, id) {
      await rig.end(id, 'SIGTERM')
      await rig.start(id)
    },
  },
  kill: {
    isCrash: true,
    async run(site, id) {
      const { rig } = site
      await kill(rig, id)
      await takenFrom(site, id)
      await rig.start(id)
    },
  },
  'cut off': outage(({ rig, side, chance }, id) => unplug(rig, id, chance.pick([side, 'inner']))),
  'silent switch port': outage(({ rig, side, chance }, id) =>
    silence(rig, id, chance.pick([side, 'inner'])),
  ),
  'loss in one direction': outage(({ rig, side, chance }, id) =>
    silence(rig, id, side, [chance.pick(['from', 'to'])]),
  ),
  'kill during a drain': {
    isCrash: true,
    async run(site, id) {
      const { rig, chance } = site
      const draining = rig.aries(id, 'drain', id)
      // The command starts, and the move takes about as long again.
      await sleep(chance.below(1_500))
      const victim = chance.pick(rig.ids)
      for (const address of site.addresses) site.alsoHit.add(address)
      await kill(rig, victim)
      await draining
      await takenFrom(site, victim)
      await rig.start(victim)
      await rig.succeed(id, 'undrain', id)
    },
  },
}

/** Needs `inOwnNetwork`. After an abort the caller has to exit, because a fault may still wait for its fronts. */
export async function addressChaos(options: AddressChaosOptions): Promise<AddressChaosResult> {
  const { seed, preset = 'lan', passOn = false, progress, signal } = options
  const aborted = once(signal, 'abort')
  const chance = new Chance(`chaos ${seed}`)
  const network = networkOf(seed)
  const side = network.includes('second network') ? 'outer' : 'inner'
  const addresses =
    side === 'outer'
      ? [OUTER_ADDRESS, '10.76.0.101', OUTER_ADDRESS6]
      : [ADDRESS, '10.77.0.101', ADDRESS6]
  progress(`the network has: ${network.join(', ') || 'one switch'}`)
  const rig = await Rig.create({
    heuristics: 'all',
    fronts: 3,
    hasNode: true,
    // Otherwise an address might move to a front just before that is killed, and no loss could be told from another.
    virtualAddresses: addresses.map((address) => ({ address, failback: false })),
    config: { gossip: { preset }, front: { moveTls: true, passOn, moveTimeoutMs: 20_000 } },
  })
  const names = Object.keys(FAULTS).filter((name) => name.includes(options.only))
  const clients = new Map<string, CheckedClient[]>()
  const result = { faults: 0, answers: 0, lostConnections: 0, violations: [] as string[], logs: '' }
  const open = async (address: string): Promise<void> => {
    await rig.holder(address)
    const all = everyClient(address, `${seed} ${result.faults}`)
    clients.set(address, all)
    await Promise.all(all.map((client) => client.start()))
  }
  const finish = async (address: string, mayLose: boolean): Promise<void> => {
    const all = clients.get(address)!
    // Each has to learn of the loss, or else this waits in vain.
    await Promise.all(all.map((client) => client.finish()))
    const isExcused = ({ failure }: CheckedClient): boolean =>
      mayLose && failure?.isCorrupt === false && !failure.why.startsWith('waited')
    result.answers += all.reduce((sum, { answers }) => sum + answers, 0)
    result.lostConnections += all.filter(isExcused).length
    result.violations.push(...failuresOf(all.filter((client) => !isExcused(client))))
  }
  const play = async (): Promise<void> => {
    if (names.length === 0) throw new Error(`the faults are: ${Object.keys(FAULTS).join(', ')}`)
    rig.shrinkBuffers()
    if (side === 'outer') addOuter(rig)
    if (network.includes('firewalls')) addFirewalls(rig)
    if (network.includes('NAT'))
      for (const address of addresses.slice(0, 2)) translateClients(address)
    await rig.startAll()
    for (const address of addresses) await open(address)
    const untilMs = performance.now() + options.ms
    while (performance.now() < untilMs && result.violations.length === 0 && !signal.aborted) {
      const name = chance.pick(names)
      const id = await rig.holder(chance.pick(addresses))
      const held = addresses.filter((address) => rig.machinesWith(address).includes(id))
      progress(`${name}: ${id} with ${held.join(', ')}`)
      result.faults++
      const fault = FAULTS[name]!
      const alsoHit = new Set<string>()
      await fault.run({ rig, addresses, side, chance, alsoHit }, id)
      const hit = new Set([...(fault.isCrash ? held : []), ...alsoHit])
      for (const address of hit) await finish(address, true).then(() => open(address))
      const all = [...clients.values()].flat()
      await allAnswered(all)
      result.violations.push(...failuresOf(all).map((failure) => `after "${name}": ${failure}`))
    }
    if (result.violations.length === 0)
      for (const address of addresses) await finish(address, false)
    if (passOn)
      await until('nothing is left of the moves', () =>
        rig.ids.every((id) => rig.tracesAt(id).length === 0),
      )
  }
  try {
    // The signal may have reached the members, too, so what follows it is not judged.
    await Promise.race([play(), aborted])
  } catch (error) {
    result.violations.push((error as Error).message)
  } finally {
    for (const client of [...clients.values()].flat()) client.close()
    if (result.violations.length > 0) result.logs = rig.logs()
    await rig.stop()
  }
  return result
}
