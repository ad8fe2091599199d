/** A model of the relay and its process groups. They are slow, fail to start, crash and ignore their signal. */
import type { CopyEvents, CopyStart } from '../../../src/node/commands/relay/relay-ipc.ts'
import type { CopyRunner } from '../../../src/node/commands/relay-process.ts'
import type { CopyWorld, NodeModel, Program } from './world.ts'

const START_MS_MAX = 3_000
const STOP_TIMEOUT_MS = 5_000

export class Programs implements CopyRunner {
  readonly port = 0
  readonly #world: CopyWorld
  readonly #node: NodeModel

  constructor(world: CopyWorld, node: NodeModel) {
    this.#world = world
    this.#node = node
    node.process.onDeath(() => {
      for (const program of this.running) program.state = 'gone'
    })
  }

  get running(): Program[] {
    const all = [...this.#world.programs.values()]
    return all.filter(({ node, state }) => node === this.#node && state !== 'gone')
  }

  usageOf(): undefined {}

  start(start: CopyStart, events: CopyEvents): void {
    const { programs, clock, random, say, violate } = this.#world
    const { id, config } = start
    const node = this.#node
    const name = `copy ${programs.size} (${config.command} on ${node.id})`
    for (const other of this.running) {
      const both = [config, other.start.config]
      if (both[0] !== both[1] && both.some(({ lifecycle }) => lifecycle === 'stop-first'))
        violate(`C3 ${name} starts beside ${other.name}`)
    }
    const responses = new Set<never>()
    const program: Program = {
      name,
      node,
      start,
      events,
      responses,
      doneFronts: [],
      state: 'starting',
    }
    programs.set(id, program)
    say(`${name} starts`)
    clock.after(random.next() ** 2 * START_MS_MAX, () => {
      if (program.state !== 'starting') return
      if (String(config.command).endsWith('!') || (this.#world.hasFaults && random.next() < 0.1))
        return this.crash(program)
      program.state = 'ready'
      say(`${name} is ready`)
      node.process.run(() => events.ready({ id, host: '127.0.0.1' }))
    })
  }

  stop(id: string): void {
    const program = this.#world.programs.get(id)!
    this.#world.say(`${program.name} gets its signal`)
    if (program.state === 'ready') this.#node.checkSignal(program)
    this.#end(program)
  }

  crash(program: Program): void {
    const end = { how: 'has crashed', output: '', wasKilled: false }
    this.#world.say(`${program.name} ${end.how}`)
    this.#node.process.run(() => program.events.failed({ id: program.start.id, end }))
    this.#end(program)
  }

  #end(program: Program): void {
    const { clock, random, say } = this.#world
    if (program.state === 'ending' || program.state === 'gone') return
    program.state = 'ending'
    clock.after(random.next() < 0.2 ? STOP_TIMEOUT_MS : 1 + random.next() * 300, () => {
      program.state = 'gone'
      say(`${program.name} is gone`)
      this.#node.process.run(() => program.events.gone({ id: program.start.id }))
    })
  }
}
