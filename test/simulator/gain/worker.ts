import type { Clock } from '../../../src/base/world.ts'
import { expectedMoveMs } from '../../../src/placement/plan.ts'
import { CLASS, type GainNode } from './node.ts'

/** A request that would wait longer for the event loop, or behind more events of its worker, is refused. */
const WAIT_MS_MAX = 2_000
const WAITING_MAX = 16
/** The CPU time of opening a worker, and of each of the two steps of a move at each end. */
const CHORE_MS = 1.5

export interface Request {
  readonly cpuMs: number
  /** For how long it waits after its CPU time, on a machine whose service is not slow. */
  readonly waitMs: number
  readonly isLong?: boolean
  readonly done: (isAnswered: boolean) => void
}

interface WorkerInit {
  /** Tells workers apart. */
  readonly unit: number
  readonly node: GainNode
  readonly interleaves: boolean
  readonly stateBytes: number
  /** The address of the front. */
  readonly front: string
}

/** A worker with its mailbox. */
export class GainWorker {
  readonly name: string
  node: GainNode
  isMoving = false
  readonly #clock: Clock
  readonly #init: WorkerInit
  readonly #waiting: (() => void)[] = []
  #running = 0
  #long = 0
  #isPaused = false
  #isEnding = false
  /** The step of a move that waits for the running events. */
  #whenQuiet: (() => void) | undefined

  constructor(clock: Clock, init: WorkerInit) {
    this.#clock = clock
    this.#init = init
    this.name = `${CLASS}/${init.unit}`
    this.node = init.node
    this.node.open(this.name)
    this.node.run(CHORE_MS, () => undefined)
  }

  get hasLongEvent(): boolean {
    return this.#long > 0
  }

  ask(request: Request): void {
    const { node } = this
    const nowMs = this.#clock.nowMs()
    const { sampler } = node.work
    const work = { kind: `turns of ${CLASS}`, unit: this.#init.unit }
    const sample = sampler.isDue() ? sampler.begin(work, nowMs) : undefined
    const end = (isAnswered: boolean): void => {
      node.requests--
      sample?.end(this.#clock.nowMs(), !isAnswered)
      request.done(isAnswered)
    }
    node.requests++
    if (node.loop.freeMs - nowMs > WAIT_MS_MAX || this.#waiting.length >= WAITING_MAX) end(false)
    else {
      this.#waiting.push(() => this.#turn(request, end))
      this.#next()
    }
  }

  /** The worker is closed when it has nothing left to do. */
  end(): void {
    this.#isEnding = true
    this.#next()
  }

  /** Both nodes prepare. Then the worker pauses until its events have ended, and both nodes have done their part. */
  move(to: GainNode, done: () => void): void {
    const from = this.node
    const arrive = (): void => {
      from.workers.delete(this.name)
      to.open(this.name)
      this.node = to
      this.#isPaused = this.isMoving = false
      done()
      this.#next()
    }
    const send = (): void =>
      void this.#clock.after(expectedMoveMs(this.#init.stateBytes), () => to.run(CHORE_MS, arrive))
    const pause = (): void => {
      if (this.hasLongEvent) {
        this.isMoving = false
        done()
      } else {
        this.#isPaused = true
        this.#whenQuiet = () => from.run(CHORE_MS, send)
      }
      this.#next()
    }
    this.isMoving = true
    from.run(CHORE_MS, () => to.run(CHORE_MS, pause))
  }

  #next(): void {
    const mayBegin = (): boolean =>
      !this.#isPaused && (this.#init.interleaves || this.#running === 0)
    while (this.#waiting.length > 0 && mayBegin()) this.#waiting.shift()!()
    if (this.#running > 0) return
    this.#whenQuiet?.()
    this.#whenQuiet = undefined
    if (this.#isEnding && !this.isMoving) this.node.workers.delete(this.name)
  }

  #turn({ cpuMs, waitMs, isLong = false }: Request, end: (isAnswered: boolean) => void): void {
    const { node } = this
    const finish = (): void => {
      this.#running--
      this.#long -= Number(isLong)
      end(true)
      this.#next()
    }
    this.#running++
    this.#long += Number(isLong)
    node.run(cpuMs, (heldMs) => {
      node.count(this.name, heldMs, this.#init.front)
      const slow = node.loop.plan.slowService
      const ms = waitMs + (slow && this.#clock.nowMs() >= slow.fromMs ? slow.ms : 0)
      if (ms > 0) this.#clock.after(ms, finish)
      else finish()
    })
  }
}
