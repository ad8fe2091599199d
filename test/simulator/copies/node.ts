/** One process of a node: the production `Copies`, and the checks that need its view. */
import { FinishTime } from '../../../src/base/finish-time.ts'
import type { Logger } from '../../../src/base/log.ts'
import { realWorld } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import { Copies } from '../../../src/node/commands/copies.ts'
import type { CopiesQuestion, CopyList } from '../../../src/wire/copies.ts'
import { VirtualProcess } from '../runtime/process.ts'
import { Programs } from './programs.ts'
import { COMMAND, type CopyWorld, type Program } from './world.ts'

/** A node hears a front whose last question is no older. */
const HEARD_MS = 4_900
/** What responses get at least from code that is taken back or a node that must end. */
const FINISH_MS = { urgent: 5_000, hurried: 1_000 }
/** A wait may take this long beside the time of responses. */
const PATIENCE_MS = 120_000

const AVOIDED_MS = 10_000

const nothing = (): void => undefined
const log = { info: nothing, error: nothing, child: () => log } as unknown as Logger

export class SimNode {
  readonly id: string
  readonly process: VirtualProcess
  readonly programs: Programs
  readonly copies: Copies
  config: Config
  isDrained = false
  /** Since when it stops or is dead. */
  downMs: number | undefined
  isHurried = false
  readonly #world: CopyWorld
  readonly #heardMs = new Map<string, number>()

  constructor(world: CopyWorld, id: string, config: Config) {
    const { clock } = realWorld
    this.#world = world
    this.id = id
    this.config = config
    this.process = new VirtualProcess(world.clock, id, id)
    this.programs = new Programs(world, this)
    const finishTime = new FinishTime(clock, () => world.finishTimeoutMs)
    const onCut = (): void => world.count('cuts')
    this.copies = new Copies(
      {
        runner: this.programs,
        untilAnswer: this.programs.untilAnswer,
        finishTime,
        clock,
        log,
        onTurns: nothing,
        onCut,
      },
      {
        node: id,
        isDev: false,
        config: () => this.config,
        standing: () => (this.isDrained ? 'drained' : 'good'),
      },
    )
    world.network.listen(this.process)
    this.process.run(() => this.copies.start())
  }

  /** Whether a drain has made it give up the command. */
  get hasLeft(): boolean {
    const { copies } = this
    return this.downMs === undefined && !copies.all.some((code) => copies.isWanted(code))
  }

  async answer(question: CopiesQuestion): Promise<CopyList> {
    if (question.isOver) this.#heardMs.delete(question.front)
    else this.#heardMs.set(question.front, this.#world.clock.nowMs())
    const list = await this.copies.answer(question)
    const { accepted, next } = this.copies
    const current = [accepted, next].map((set) => set?.codes.get(COMMAND)?.config)
    for (const { id, isClosing, isNew, weight } of list.copies) {
      const { name, start, silence } = this.#world.programs.get(id)!
      const silentMs = silence ? this.#world.clock.nowMs() - silence.sinceMs : 0
      if (this.#world.isQuiet && silentMs > AVOIDED_MS && weight > 0 && !isNew)
        this.#world.violate(`C10 ${name} gets requests after ${Math.round(silentMs)} ms of silence`)
      if (!isClosing && !current.includes(start.config))
        this.#world.violate(`C8 ${name} gets requests although its code has been replaced`)
    }
    return list
  }

  /** Runs `work` in the process. Resolves with whether it has succeeded, or with false when the process dies. */
  run(what: string, work: () => unknown): Promise<boolean> {
    const { clock, say, violate, finishTimeoutMs } = this.#world
    const { promise, resolve } = Promise.withResolvers<boolean>()
    const late = clock.after(finishTimeoutMs + PATIENCE_MS, () =>
      violate(`C5 ${what} of ${this.id} does not end`),
    )
    if (this.process.dead) resolve(false)
    this.process.onDeath(() => resolve(false))
    this.process.run(async () => {
      say(`${this.id}: ${what}`)
      try {
        await work()
        resolve(true)
      } catch (error) {
        if ((error as { code?: string }).code !== 'ARIES_E_NO_TARGET') throw error
        resolve(false)
      }
    })
    return promise.finally(() => late.cancel())
  }

  checkSignal(program: Program): void {
    const { clock, violate, finishTimeoutMs } = this.#world
    const code = this.copies.all.find(({ config }) => config === program.start.config)!
    const { copy } = code.seats.find((seat) => seat.copy?.id === program.start.id)!
    const isUrgent = code.isUrgent() && this.copies.stopsFirst(COMMAND)
    const dueMs = this.isHurried ? FINISH_MS.hurried : isUrgent ? FINISH_MS.urgent : finishTimeoutMs
    const nowMs = clock.nowMs()
    if (nowMs >= (copy!.unwantedMs ?? nowMs) + dueMs) return
    const heard = [...this.#heardMs].filter(([, atMs]) => nowMs - atMs < HEARD_MS)
    program.doneFronts = heard.map(([front]) => front)
    for (const { front } of program.responses)
      if (program.doneFronts.includes(front))
        violate(`C1 ${program.name} gets its signal during a response of ${front}`)
  }
}
