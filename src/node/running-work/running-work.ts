/** The responses that the processes of a node still send: waits for them before a stop, and counts those that are cut. */

import type { FinishTime } from '../../base/finish-time.ts'
import { addLimitCount } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { type Clock, sleep } from '../../base/world.ts'
import { type ResponseQuery, WAITING } from '../../wire/rpc.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import type { MoveWaits } from './move-waits.ts'
import { SAVE_MS_MAX } from './old-processes.ts'

const ROUND_MS = 200
/** A process that has not cut its responses in this time is blocked. With less, a drain would miss the cuts of a busy process. */
const CUT_MS = 5_000
/** A busy site always has younger responses, and an operator need not hear of those. */
const NOTABLE_MS = 1_000
/** Past its time, a wait leaves hosts this long to cut the responses of workers that have left, and short requests to end. */
const LAST_MS = 1_000
/** The time that is left is shown in such steps, because commands print each change. */
const SHOWN_STEP_S = 10

interface RunningWorkDeps {
  readonly node: string
  readonly hosts: Hosts
  readonly pools: Pools
  /** See `Copies`. */
  readonly copies: {
    readonly finishing: { readonly responses: number; readonly untilMs: number }
    readonly isWaiting: boolean
  }
  readonly waits: MoveWaits
  readonly log: Logger
  readonly clock: Clock
  readonly finishTime: FinishTime
}

interface FinishTerms {
  /** When the drain or stop began. */
  readonly commandMs: number
  /** The node gets no more requests. Otherwise only the responses that run now are waited for. */
  readonly isEmpty: boolean
  readonly isWanted: () => boolean
}

export class RunningWork {
  /** The responses that deploys, moves and stops have cut. */
  cut: number
  readonly #deps: RunningWorkDeps
  #waiting: MoveWaits['waiting']

  constructor(deps: RunningWorkDeps, cutBefore: number) {
    this.#deps = deps
    this.cut = cutBefore
  }

  /** The note for `aries status` while a command waits. */
  get note(): string | undefined {
    const waiting = this.#deps.waits.waiting ?? this.#waiting ?? this.#waitingCopies
    if (!waiting) return undefined
    const steps = Math.ceil((waiting.untilMs - this.#deps.clock.nowMs()) / 1_000 / SHOWN_STEP_S)
    const limit =
      steps > 0
        ? `, for at most ${steps * SHOWN_STEP_S} s more (finishTimeoutMs; --finish-timeout sets another limit)`
        : ''
    return `${WAITING}: ${waiting.what}${limit}`
  }

  get #waitingCopies(): MoveWaits['waiting'] {
    const { isWaiting, finishing } = this.#deps.copies
    const { responses, untilMs } = finishing
    const what = `${responses} ${responses === 1 ? 'response' : 'responses'} of commands`
    return isWaiting ? { what, untilMs } : undefined
  }

  /** `why` completes "were cut, because". */
  onCut(count: number, why: string): void {
    if (count === 0) return
    this.cut += count
    const message = `running responses were cut, because ${why}; their clients got an error`
    this.#deps.log.warn({ responses: count }, message)
    addLimitCount({ limit: 'finishTimeoutMs', count, message })
  }

  /** The number of long responses in processes that are about to end. */
  countOld(): Promise<number> {
    const processes = this.#processes.filter(({ retiring }) => retiring)
    const query = { ageMsMin: NOTABLE_MS, exceptCallsOf: this.#deps.node }
    // A report also counts short requests and event streams, so it only says that something may be running.
    return this.#ask(query, processes, ({ reportedResponses }) => Math.min(1, reportedResponses))
  }

  /**
   * Resolves when a stop would cut nothing. Cuts what still runs when its time is over.
   * `isBlocked`: a process has not carried out the cut.
   */
  async finish({ commandMs, isEmpty, isWanted }: FinishTerms): Promise<{ isBlocked: boolean }> {
    const { hosts, clock, finishTime } = this.#deps
    let isBlocked = false
    const beganMs = clock.nowMs()
    const haveTurnsEnded = this.#watchTurns()
    while (isWanted()) {
      const deadlineMs = finishTime.deadlineOf(commandMs)
      const { settingMs } = finishTime
      const untilMs = Math.max(beganMs, deadlineMs ?? beganMs + settingMs)
      const isOver = clock.nowMs() >= untilMs + LAST_MS
      const cuts = isOver && (await haveTurnsEnded())
      const ageMs = clock.nowMs() - beganMs
      const query = { ageMsMin: isEmpty ? 0 : ageMs, endsEventStreams: isEmpty }
      // A process that does not answer may be working on a response.
      const count = cuts ? 0 : await this.#ask(query, this.#processes, () => 1)
      const limit =
        deadlineMs === undefined
          ? `${settingMs} ms (finishTimeoutMs)`
          : 'until --finish-timeout was over'
      if (cuts) isBlocked = !(await this.#cut(query, `a drain or stop has waited ${limit}`))
      const saving = hosts.all.filter((host) => host.retiring && hosts.applicationOf(host))
      if (count > 0) {
        this.#waiting = { what: count === 1 ? '1 response' : `${count} responses`, untilMs }
      } else if (saving.length > 0) {
        this.#waiting = { what: 'applications that have not exited yet', untilMs: 0 }
      } else break
      await sleep(clock, ROUND_MS)
    }
    this.#waiting = undefined
    return { isBlocked }
  }

  /** Applies a deadline to the processes of a node that stops, while `isStopping` holds. Their own limits apply, too. */
  async hurryStop(commandMs: number, isStopping: () => boolean): Promise<void> {
    const { hosts, clock, finishTime } = this.#deps
    const haveTurnsEnded = this.#watchTurns()
    const isOver = (): boolean =>
      clock.nowMs() >= (finishTime.deadlineOf(commandMs) ?? Number.POSITIVE_INFINITY)
    const leastMs = clock.nowMs() + LAST_MS
    while (clock.nowMs() < leastMs || !isOver() || !(await haveTurnsEnded())) {
      await sleep(clock, ROUND_MS)
      if (!isStopping()) return
    }
    for (const host of hosts.all) if (hosts.applicationOf(host)) host.killAfter(SAVE_MS_MAX)
    await this.#cut({ ageMsMin: 0 }, 'their node stops, and --finish-timeout is over')
  }

  /**
   * Returns whether the turns of the requests so far have ended, and have had time to commit and respond. A turn has its own
   * time limit. If its response were cut, the client would not learn what the turn has changed.
   */
  #watchTurns(): () => Promise<boolean> {
    const { clock } = this.#deps
    const beganMs = clock.nowMs()
    let endMs = beganMs
    return async () => {
      if (await this.#hasTurn(clock.nowMs() - beganMs)) endMs = clock.nowMs() + LAST_MS
      return clock.nowMs() >= endMs
    }
  }

  async #hasTurn(ageMsMin: number): Promise<boolean> {
    const { hosts, clock } = this.#deps
    const late = sleep(clock, LAST_MS).then(() => false)
    const answers = hosts.serving.map((host) =>
      Promise.race([host.call('has-turn', { ageMsMin }).catch(() => false), late]),
    )
    return (await Promise.all(answers)).includes(true)
  }

  /** Resolves with false if a process takes too long. Its cuts are counted when it gets to them. */
  #cut(query: ResponseQuery, why: string): Promise<boolean> {
    const cuts = this.#processes.map(async (each) =>
      this.onCut(await each.cutResponses(query), why),
    )
    const late = sleep(this.#deps.clock, CUT_MS).then(() => false)
    return Promise.race([Promise.all(cuts).then(() => true), late])
  }

  get #processes(): (HostProcess | PoolProcess)[] {
    return [...this.#deps.hosts.all, ...this.#deps.pools.all]
  }

  /** `ifSilent`: the count of a process that does not answer. */
  async #ask(
    query: ResponseQuery,
    processes: readonly (HostProcess | PoolProcess)[],
    ifSilent: (process: HostProcess | PoolProcess) => number,
  ): Promise<number> {
    const counts = processes.map(async (each) => (await each.responses(query)) ?? ifSilent(each))
    return (await Promise.all(counts)).reduce((sum, count) => sum + count, 0)
  }
}
