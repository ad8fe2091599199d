/** A model of the relay and its process groups. They are slow, fail to start, crash, hang and ignore their signal. */
import { realWorld, sleep } from '../../../src/base/world.ts'
import type { CopyEvents, CopyStart } from '../../../src/node/commands/relay/relay-ipc.ts'
import type { CopyRunner } from '../../../src/node/commands/relay-process.ts'
import type { untilAnswer } from '../../../src/programs/knocking.ts'
import { type CopyWorld, type NodeModel, type Program, RESPONSE_TIMEOUT_MS } from './world.ts'

const START_MS_MAX = 3_000
const STOP_TIMEOUT_MS = 5_000
const SILENCE_MS = { hang: undefined, report: 58_000, queue: 85_000, download: 85_000 }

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
      node.process.run(() => events.ready({ id, host: id }))
    })
  }

  stop(id: string): void {
    const program = this.#world.programs.get(id)!
    this.#world.say(`${program.name} gets its signal`)
    if (program.state === 'ready') this.#node.checkSignal(program)
    this.#end(program)
  }

  kill(id: string): void {
    const { programs, clock, say, violate, count } = this.#world
    const program = programs.get(id)!
    const { kind = 'nothing', sinceMs = clock.nowMs() } = program.silence ?? {}
    const silentMs = clock.nowMs() - sinceMs
    say(`${program.name} is killed`)
    count('hangs')
    // Only its front knows of a download.
    const isHung = kind === 'hang' || (kind === 'download' && !this.#world.isQuiet)
    if (program.state === 'ready' && (!isHung || silentMs < RESPONSE_TIMEOUT_MS - 1_000))
      violate(`C9 ${program.name} is killed after ${Math.round(silentMs)} ms of ${kind}`)
    this.#end(program)
  }

  /** The host of a copy is its id. */
  readonly untilAnswer: typeof untilAnswer = async ({ host }, signal, onProgress) => {
    const program = this.#world.programs.get(host)!
    while (program.silence && !signal.aborted) {
      if (program.silence.kind === 'queue') onProgress()
      await sleep(realWorld.clock, 500)
    }
  }

  silence(kind: keyof typeof SILENCE_MS): void {
    const { clock, say, count } = this.#world
    const program = this.running.find(({ state, silence }) => state === 'ready' && !silence)
    if (!program) return
    say(`${program.name} is silent: ${kind}`)
    count('silences')
    program.silence = { kind, sinceMs: clock.nowMs() }
    const ms = SILENCE_MS[kind]
    if (ms !== undefined) clock.after(ms, () => Object.assign(program, { silence: undefined }))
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
