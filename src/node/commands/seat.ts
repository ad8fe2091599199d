/** The place of one copy of a command's code. It starts a copy whenever it has none, with growing pauses. */
import { randomBytes } from 'node:crypto'
import { Backoff } from '../../base/backoff.ts'
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import type { ProbeTerms } from '../../config/command-probes.ts'
import type { untilAnswer } from '../../programs/knocking.ts'
import type { CopyInfo } from '../../wire/copies.ts'
import { HangWatch } from './hang-watch.ts'
import type { CopyEnd, CopyEvents, CopyStart } from './relay/relay-ipc.ts'
import type { CopyRunner } from './relay-process.ts'

/** The longest pause after a copy that was ready. Requests may wait for its successor. */
const CRASH_PAUSE_MS_MAX = 1_000
const RESTART_TIMES = { firstMs: 100, maxMs: 10_000, stableMs: 10_000 }
/** Each failed start doubles the time for the next, up to this factor, so that a slow machine gets its copy at last. */
const PATIENCE_MAX = 16
/** Consumers of queues end by design after some time or work. An earlier end with code 0 may be an error that was only logged. */
const DONE_MS_MIN = 30_000

export interface SeatDeps {
  readonly runner: CopyRunner
  readonly untilAnswer: typeof untilAnswer
  readonly clock: Clock
  readonly log: Logger
  /** Something has happened that the next round has to act on. */
  readonly onChange: () => void
  readonly onRestart: (hasHung: boolean) => void
}

export interface Copy {
  readonly id: string
  readonly beganMs: number
  readonly watch: HangWatch
  /** Ends its probes. */
  readonly gone: AbortController
  state: 'starting' | 'ready' | 'stopping'
  pid: number
  host: string
  port: number
  /** Why it is not ready yet. */
  delay?: string | undefined
  /** See `CopyInfo`. */
  isOpen?: boolean
  /** Since when it is no longer wanted, and since when it gets no requests. */
  unwantedMs?: number | undefined
  closedMs?: number | undefined
  /** The first version of the list by which fronts have to count its work. */
  countedFrom?: number | undefined
}

export class Seat {
  readonly index: number
  copy: Copy | undefined
  /** Set while the last start has failed. */
  failure: CopyEnd | undefined
  hasBeenReady = false
  /** In a row. */
  failedStarts = 0
  /** False: the command has fewer copies now, or this one moves to another node. */
  isWanted = true
  readonly #deps: SeatDeps
  readonly #onCrash: (end: CopyEnd, hasHung: boolean) => void
  readonly #backoff = new Backoff(RESTART_TIMES)
  #dueMs = 0
  #patience = 1
  #restarts = 0

  constructor(deps: SeatDeps, index: number, onCrash: (end: CopyEnd, hasHung: boolean) => void) {
    this.#deps = deps
    this.index = index
    this.#onCrash = onCrash
  }

  get isReady(): boolean {
    return this.copy?.state === 'ready'
  }

  get isDue(): boolean {
    return this.copy === undefined && this.#deps.clock.nowMs() >= this.#dueMs
  }

  get info(): Omit<CopyInfo, 'command' | 'generation'> {
    const { copy } = this
    const restarts = this.#restarts
    const failed = this.failure && { lastEnd: this.failure.how }
    if (!copy) return { state: 'waiting', pid: 0, port: 0, restarts, ageMs: 0, ...failed }
    const { id, pid, port, state, delay, unwantedMs, beganMs, watch } = copy
    const serving = watch.isSilent ? 'silent' : unwantedMs === undefined ? 'ready' : 'finishing'
    return {
      state: state === 'ready' ? serving : state,
      pid,
      port,
      restarts,
      ageMs: Math.round(this.#deps.clock.nowMs() - beganMs),
      ...this.#deps.runner.usageOf(id),
      ...(state === 'starting' && delay !== undefined && { delay }),
      ...(copy.isOpen && { isOpen: true }),
      ...failed,
    }
  }

  start(terms: Omit<CopyStart, 'id' | 'startTimeoutMs' | 'wasOpen'>): void {
    const id = randomBytes(16).toString('hex')
    const beganMs = this.#deps.clock.nowMs()
    const copy: Copy = {
      id,
      beganMs,
      state: 'starting',
      pid: 0,
      host: '',
      port: 0,
      watch: new HangWatch(),
      gone: new AbortController(),
    }
    this.copy = copy
    const startTimeoutMs = terms.config.startTimeoutMs * this.#patience
    const wasOpen = this.failure !== undefined && this.failure.how === terms.openFailure
    this.#deps.runner.start({ ...terms, id, startTimeoutMs, wasOpen }, this.#eventsOf(copy))
  }

  stop(): void {
    if (!this.copy) return
    this.copy.state = 'stopping'
    this.#deps.runner.stop(this.copy.id)
  }

  /** `ms` have passed. Probes a ready copy, and kills it if it hangs. */
  watch(ms: number, { sendProxy, hangMs }: ProbeTerms): void {
    if (!this.isReady || hangMs === undefined) return
    const { id, pid, host, port, watch, gone } = this.copy!
    if (watch.age(ms))
      void this.#deps
        .untilAnswer({ pid, host, port, sendProxy }, gone.signal, () => watch.onProgress())
        .then(() => watch.onAnswer('probe'))
    if (!watch.hangs(hangMs)) return
    const how = `hung: it was killed after more than ${hangMs} ms without an answer (responseTimeoutMs)`
    this.#onFailed(this.copy!, { how, output: '', wasKilled: false }, true)
    this.#deps.runner.kill(id, how)
  }

  #eventsOf(copy: Copy): CopyEvents {
    const { log, onChange } = this.#deps
    return {
      started: ({ pid, port }) => void Object.assign(copy, { pid, port, delay: undefined }),
      delayed: ({ why }) => void Object.assign(copy, { delay: why }),
      open: ({ isOpen }) => void Object.assign(copy, { isOpen }),
      ready: ({ host }) => {
        if (copy.state !== 'starting') return
        Object.assign(copy, { state: 'ready', host, delay: undefined })
        this.failure = undefined
        this.failedStarts = 0
        this.hasBeenReady = true
        log.info({ copy: copy.pid, port: copy.port }, 'a copy of the command is ready')
        onChange()
      },
      failed: ({ end }) => {
        if (copy.state !== 'stopping') this.#onFailed(copy, end)
        onChange()
      },
      gone: () => {
        copy.gone.abort()
        this.copy = undefined
        onChange()
      },
    }
  }

  #onFailed(copy: Copy, end: CopyEnd, hasHung = false): void {
    const nowMs = this.#deps.clock.nowMs()
    if (end.isDone && nowMs - copy.beganMs >= DONE_MS_MIN) {
      copy.state = 'stopping'
      return
    }
    const wasReady = copy.state === 'ready'
    const ranMs = copy.watch.hasServed ? Number.POSITIVE_INFINITY : nowMs - copy.beganMs
    const pauseMs = this.#backoff.delayMs(wasReady ? ranMs : 0)
    const delayMs = wasReady ? Math.min(pauseMs, CRASH_PAUSE_MS_MAX) : pauseMs
    copy.state = 'stopping'
    this.#dueMs = nowMs + delayMs
    this.#restarts++
    this.#deps.onRestart(hasHung)
    if (!wasReady) {
      this.failure = end
      this.failedStarts++
      this.#patience = Math.min(PATIENCE_MAX, 2 * this.#patience)
    }
    // One kill may be an accident. Further kills come from the code, as when it uses up the memory.
    const isAccident = end.wasKilled && this.#restarts === 1
    if (this.hasBeenReady && !isAccident) this.#onCrash(end, hasHung)
    this.#deps.log.error({ copy: copy.pid, delayMs }, `a copy of the command ${end.how}`)
  }
}
