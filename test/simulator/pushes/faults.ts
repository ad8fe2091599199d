/** What goes wrong during pushes. */
import { randomInt, sample } from '../../../src/base/world.ts'
import { VirtualProcess } from '../runtime/process.ts'
import type { Command } from './commands.ts'
import { Disk } from './disk.ts'
import type { Machine } from './machine.ts'
import { type PushWorld, STORE } from './world.ts'

export const FAULTS = [
  'crash',
  'crashed leader',
  'power cut',
  'new machine',
  'partition',
  'cut link',
  'slow network',
  'full disk',
  'missing secret',
  'killed command',
  'suspended command',
  'cut-off command',
  'Ctrl-C',
  'outage of the store',
  'restored store',
  'lost ledger',
] as const

export type Fault = (typeof FAULTS)[number]

/** These faults keep no front from a release. */
export const SPARE_FRONTS: ReadonlySet<Fault> = new Set([
  'missing secret',
  'killed command',
  'Ctrl-C',
  'outage of the store',
  'restored store',
  'lost ledger',
])

export class Faults {
  readonly struck = new Set<Fault>()
  readonly #world: PushWorld<Machine>
  readonly #commands: readonly Command[]
  readonly #repairs = new Set<() => void>()
  #store: VirtualProcess | undefined
  #backup: PushWorld['store']

  constructor(world: PushWorld<Machine>, commands: readonly Command[]) {
    this.#world = world
    this.#commands = commands
    this.#backup = structuredClone(world.store)
    this.#startStore()
  }

  takeBackup(): void {
    this.#backup = structuredClone(this.#world.store)
  }

  repairAll(): void {
    for (const repair of this.#repairs) repair()
    this.#world.network.mendAll()
  }

  strike(fault: Fault): void {
    const { random, network, say, store } = this.#world
    const machines = [...this.#world.machines.values()]
    const machine = machines[randomInt(random, machines.length)]!
    const command = this.#commands.findLast(({ process }) => !process.dead)
    const names = [
      ...machines.map(({ id }) => id),
      STORE,
      ...(command ? [command.process.name] : []),
    ]
    const some = sample(random, names, 1 + randomInt(random, names.length - 1))
    this.struck.add(fault)
    if (fault === 'partition' || fault === 'cut link') this.#world.clocks.mayOverlap = true
    say(`FAULT ${fault}`)
    const strikes: Record<Fault, () => void> = {
      crash: () => this.#crash([machine]),
      'crashed leader': () => this.#crashLeader(machines),
      'power cut': () => this.#crash(machines),
      'new machine': () => this.#replace(machine),
      partition: () => this.#cut(some, names),
      'cut link': () => this.#cut([machine.id], some.slice(0, 1)),
      'slow network': () => this.#set(network, 'lateShare', 0.2, 0),
      'full disk': () => this.#set(machine.disk, 'isFull', true, false),
      'missing secret': () => this.#set(machine, 'lacksSecret', true, false),
      'killed command': () => command?.process.kill(),
      'suspended command': () => {
        command?.process.pause()
        this.#later(() => command?.process.resume())
      },
      'cut-off command': () => this.#cut(command ? [command.process.name] : [], names),
      'Ctrl-C': () => command?.cancel(),
      'outage of the store': () => {
        this.#store?.kill()
        this.#later(() => this.#startStore())
      },
      'restored store': () => {
        // The manual has the operator stop all nodes first.
        this.#crash(machines.filter(({ role }) => role === 'node'))
        Object.assign(store, structuredClone(this.#backup))
      },
      // As in a failover to a replica that lags. The nodes go on.
      'lost ledger': () => {
        store.ledger = this.#backup.ledger
      },
    }
    strikes[fault]()
  }

  #startStore(): void {
    if (this.#store?.dead === false) return
    this.#store = new VirtualProcess(this.#world.clock, STORE, STORE)
    this.#world.network.listen(this.#store)
  }

  /** Waits for a run that has left its first stage. */
  #crashLeader(machines: readonly Machine[], triesLeft = 50): void {
    const runs = machines.flatMap(({ member }) => member?.node?.runs.infos ?? [])
    const { leader } = runs.find(({ stage, isOver }) => !isOver && stage !== 'starting') ?? {}
    const running = machines.filter(({ id, member }) => id === leader && member)
    if (running.length > 0) this.#crash(running)
    else if (triesLeft > 0)
      this.#world.clock.after(200, () => this.#crashLeader(machines, triesLeft - 1))
  }

  #crash(machines: readonly Machine[]): void {
    for (const machine of machines) {
      this.#world.say(`${machine.id} is killed`)
      machine.kill()
      this.#later(() => {
        this.#world.say(`${machine.id} starts`)
        machine.start()
      })
    }
  }

  /** At most one machine loses its disk, and only if the others have all that it has. */
  #replace(machine: Machine): void {
    const { ledger } = machine.disk.saved
    const others = [...this.#world.machines.values()].filter((each) => each !== machine)
    const isCopy = ({ disk }: Machine): boolean =>
      disk.saved.ledger.version >= ledger.version &&
      disk.saved.local.accepted === ledger.accepted &&
      (ledger.migrations ?? []).every(({ release }) => disk.has(release))
    if (others.length === 0 || !others.every(isCopy)) return
    this.#crash([machine])
    machine.disk = new Disk(this.#world, machine.id)
  }

  #cut(side: readonly string[], all: readonly string[]): void {
    const { network, say } = this.#world
    const others = all.filter((each) => !side.includes(each))
    const links = side.flatMap((a) => others.map((b) => [a, b] as const))
    say(`${side} | ${others}`)
    for (const [a, b] of links) network.cut(a, b)
    this.#later(() => {
      say(`${side} = ${others}`)
      for (const [a, b] of links) network.mend(a, b)
    })
  }

  #set<T extends object, K extends keyof T>(part: T, name: K, bad: T[K], good: T[K]): void {
    const what = `${String(name)} ${'id' in part ? part.id : ''}`
    this.#world.say(what)
    part[name] = bad
    this.#later(() => {
      this.#world.say(`no more ${what}`)
      part[name] = good
    })
  }

  /** Most faults are short, and some outlast a push. */
  #later(repair: () => void): void {
    const { clock, random } = this.#world
    const once = (): void => {
      if (this.#repairs.delete(once)) repair()
    }
    this.#repairs.add(once)
    clock.after(500 + random.next() ** 2 * 90_000, once)
  }
}
