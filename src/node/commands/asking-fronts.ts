/** The processes of fronts that ask this node for its copies: gives them the list, and knows what they still send there. */
import { isDeepStrictEqual } from 'node:util'
import type { Clock } from '../../base/world.ts'
import { type CopiesQuestion, type CopyList, ownNetwork } from '../../wire/copies.ts'
import type { Traffic } from '../../wire/traffic.ts'

/** A process that has not asked for this long has died or is cut off, and no copy waits for it. */
const SILENT_MS = 5_000

type Contents = Omit<CopyList, 'version' | 'network'>

interface AskingFront {
  question: CopiesQuestion
  /** Counted in rounds, because questions wait while the node itself is suspended. */
  silentMs: number
}

export class AskingFronts {
  readonly #clock: Clock
  readonly #fronts = new Map<string, AskingFront>()
  readonly #waiting = new Set<() => void>()
  readonly #network = ownNetwork()
  #contents: Contents = { relayPort: 0, copies: [], coming: [], failed: [] }
  #version: number

  constructor(clock: Clock) {
    this.#clock = clock
    this.#version = Math.round(clock.wallMs()) * 1_000
  }

  get count(): number {
    return this.#fronts.size
  }

  /** That of the list that was published last. */
  get version(): number {
    return this.#version
  }

  publish(contents: Contents): void {
    if (isDeepStrictEqual(contents, this.#contents)) return
    this.#contents = contents
    this.#version++
    this.answerAll()
  }

  /** The fronts then ask again, with new counts. */
  answerAll(): void {
    for (const answer of this.#waiting) answer()
  }

  onQuestion(question: CopiesQuestion): void {
    if (question.isOver) this.#fronts.delete(question.front)
    else this.#fronts.set(question.front, { question, silentMs: 0 })
  }

  /** Resolves with the list when the front does not have it yet, or else after `holdMs`. */
  async answer({ known, isOver }: CopiesQuestion, holdMs: number): Promise<CopyList> {
    if (known === this.#version && !isOver) {
      const { promise, resolve } = Promise.withResolvers<void>()
      const late = this.#clock.after(holdMs, resolve)
      this.#waiting.add(resolve)
      await promise
      this.#waiting.delete(resolve)
      late.cancel()
    }
    return { ...this.#contents, version: this.#version, network: this.#network }
  }

  /** `ms` have passed while the node was running. */
  age(ms: number): void {
    for (const [id, front] of this.#fronts) {
      front.silentMs += ms
      if (front.silentMs > SILENT_MS) this.#fronts.delete(id)
    }
  }

  haveSeen(version: number): boolean {
    // After a step of the clock, a version of an earlier life of this node may be higher.
    return this.#questions.every(({ seen }) => seen >= version && seen <= this.#version)
  }

  workAt(copy: string): { running: number; long: number } {
    const all = this.#questions.flatMap(({ work }) => work[copy] ?? [])
    const sum = (part: 'running' | 'long'): number => all.reduce((n, each) => n + each[part], 0)
    return { running: sum('running'), long: sum('long') }
  }

  /** The last report of each front that has requests for the command. Undefined: no front reports, or one is of 0.9.0. */
  trafficOf(command: string): Traffic[] | undefined {
    const questions = this.#questions
    if (this.count === 0 || questions.some(({ traffic }) => !traffic)) return undefined
    return questions.flatMap(({ traffic }) =>
      Object.hasOwn(traffic!, command) ? traffic![command]! : [],
    )
  }

  /** Whether all fronts can do without the copies of this node. */
  isServedElsewhere(command: string): boolean {
    return this.count > 0 && this.#questions.every(({ elsewhere }) => elsewhere.includes(command))
  }

  get #questions(): CopiesQuestion[] {
    return Array.from(this.#fronts.values(), ({ question }) => question)
  }
}
