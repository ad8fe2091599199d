/** Drains, restarts, kills and cuts off fronts that share addresses, while clients check every byte. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { PresetName } from '../../src/gossip/presets.ts'
import { allAnswered, Chance, type CheckedClient, everyClient, failuresOf } from './clients.ts'
import { ADDRESS, ADDRESS6, Rig } from './rig.ts'

const ADDRESSES = [ADDRESS, '10.77.0.101', ADDRESS6]

export interface AddressChaosOptions {
  readonly seed: number
  readonly ms: number
  /** Only faults whose name contains this text. */
  readonly only: string
  readonly preset?: PresetName | undefined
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
  run(rig: Rig, id: string, chance: Chance): Promise<unknown>
}

async function kill(rig: Rig, id: string): Promise<void> {
  await rig.end(id, 'SIGKILL', (await rig.status(id)).pid)
}

async function succeed(rig: Rig, at: string, ...args: string[]): Promise<void> {
  const { code, stdout, stderr } = await rig.aries(at, ...args)
  if (code !== 0) throw new Error(`aries ${args.join(' ')}: ${stdout}${stderr}`)
}

async function takenFrom(rig: Rig, id: string): Promise<void> {
  for (const address of ADDRESSES) await rig.holder(address, (holder) => holder !== id)
}

const FAULTS: Readonly<Record<string, Fault>> = {
  drain: {
    async run(rig, id) {
      await succeed(rig, id, 'drain', id)
      await succeed(rig, id, 'undrain', id)
    },
  },
  restart: { run: (rig, id) => succeed(rig, 'n1', 'restart', id) },
  stop: {
    async run(rig, id) {
      await rig.end(id, 'SIGTERM')
      await rig.start(id)
    },
  },
  kill: {
    isCrash: true,
    async run(rig, id) {
      await kill(rig, id)
      await takenFrom(rig, id)
      await rig.start(id)
    },
  },
  'cut off': {
    isCrash: true,
    async run(rig, id) {
      rig.machines.cut(rig.indexOf(id))
      await takenFrom(rig, id)
      rig.machines.mend(rig.indexOf(id))
    },
  },
  'kill during a drain': {
    isCrash: true,
    async run(rig, id, chance) {
      const draining = rig.aries(id, 'drain', id)
      // The command starts, and the move takes about as long again.
      await sleep(chance.below(1_500))
      const victim = chance.pick(rig.ids)
      await kill(rig, victim)
      await draining
      await takenFrom(rig, victim)
      await rig.start(victim)
      await succeed(rig, id, 'undrain', id)
    },
  },
}

/** Needs `inOwnNetwork`. */
export async function addressChaos(options: AddressChaosOptions): Promise<AddressChaosResult> {
  const { seed, preset = 'lan', progress } = options
  const chance = new Chance(`chaos ${seed}`)
  const rig = await Rig.create({
    fronts: 3,
    hasNode: true,
    // Otherwise an address might move to a front just before that is killed, and no loss could be told from another.
    virtualAddresses: ADDRESSES.map((address) => ({ address, failback: false })),
    config: { gossip: { preset }, front: { moveTls: true, moveTimeoutMs: 20_000 } },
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
  try {
    if (names.length === 0) throw new Error(`the faults are: ${Object.keys(FAULTS).join(', ')}`)
    rig.shrinkBuffers()
    await rig.startAll()
    for (const address of ADDRESSES) await open(address)
    const untilMs = performance.now() + options.ms
    while (
      performance.now() < untilMs &&
      result.violations.length === 0 &&
      !options.signal.aborted
    ) {
      const name = chance.pick(names)
      const id = await rig.holder(chance.pick(ADDRESSES))
      const held = ADDRESSES.filter((address) => rig.machinesWith(address).includes(id))
      progress(`${name}: ${id} with ${held.join(', ')}`)
      result.faults++
      await FAULTS[name]!.run(rig, id, chance)
      const hit = FAULTS[name]!.isCrash ? (name.includes('drain') ? ADDRESSES : held) : []
      for (const address of hit) await finish(address, true).then(() => open(address))
      const all = [...clients.values()].flat()
      await allAnswered(all)
      result.violations.push(...failuresOf(all).map((failure) => `after "${name}": ${failure}`))
    }
    if (result.violations.length === 0)
      for (const address of ADDRESSES) await finish(address, false)
  } catch (error) {
    result.violations.push((error as Error).message)
  } finally {
    for (const client of [...clients.values()].flat()) client.close()
    if (result.violations.length > 0) result.logs = rig.logs()
    await rig.stop()
  }
  return result
}
