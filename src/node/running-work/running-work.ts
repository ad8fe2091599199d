/** The responses that the processes of a node still send: waits for them before a stop, and counts those that are cut. */
import { addLimitCount } from '../../base/limits.ts'
import type { Logger } from '../../base/log.ts'
import { type Clock, sleep } from '../../base/world.ts'
import { type ResponseQuery, WAITING } from '../../wire/rpc.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { PoolProcess } from '../processes/pool-process.ts'
import type { Pools } from '../processes/pools.ts'
import type { MoveWaits } from './move-waits.ts'

/** What an old process gets without `finishTimeoutMs`. */
export const GRACE_MS = 30_000
const ROUND_MS = 200
/** A busy site always has younger responses, and an operator need not hear of those. */
const NOTABLE_MS = 1_000
/** The time that is left is shown in such steps, because commands print each change. */
const SHOWN_STEP_S = 10

interface RunningWorkDeps {
  readonly node: string
  readonly hosts: Hosts
  readonly pools: Pools
  readonly waits: MoveWaits
  readonly log: Logger
  readonly clock: Clock
  readonly finishTimeoutMs: () => number | undefined
}

interface FinishTerms {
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
    const waiting = this.#deps.waits.waiting ?? this.#waiting
    if (!waiting) return undefined
    const steps = Math.ceil((waiting.untilMs - this.#deps.clock.nowMs()) / 1_000 / SHOWN_STEP_S)
    const limit = steps > 0 ? `, for at most ${steps * SHOWN_STEP_S} s more (finishTimeoutMs)` : ''
    return `${WAITING}: ${waiting.what}${limit}`
  }

  /** `why` completes "were cut, because". */
  onCut(count: number, why: string): void {
    if (count === 0) return
    this.cut += count
    const todo =
      this.#deps.finishTimeoutMs() === undefined
        ? '`finishTimeoutMs` or `edition: 2` lets responses finish'
        : 'their clients got an error'
    const message = `running responses were cut, because ${why}; ${todo}`
    this.#deps.log.warn({ responses: count }, message)
    addLimitCount({ limit: 'finishTimeoutMs', count, message })
  }

  /** The number of long responses. `isOld`: only in processes that are about to end. */
  count({ isOld = false } = {}): Promise<number> {
    const processes = this.#processes.filter(({ retiring }) => retiring || !isOld)
    return this.#ask({ ageMsMin: NOTABLE_MS, exceptCallsOf: this.#deps.node }, processes, 0)
  }

  /** Resolves when a stop would cut nothing. Cuts what still runs after `finishTimeoutMs`. Without that, waits for nothing. */
  async finish({ isEmpty, isWanted }: FinishTerms): Promise<void> {
    const { hosts, clock, finishTimeoutMs } = this.#deps
    const limitMs = finishTimeoutMs()
    if (limitMs === undefined) return
    const beganMs = clock.nowMs()
    while (isWanted()) {
      const ageMs = clock.nowMs() - beganMs
      const cuts = ageMs >= limitMs
      const query = { ageMsMin: isEmpty ? 0 : ageMs, endsEventStreams: isEmpty, cuts }
      // A process that does not answer may be working on a response.
      const count = await this.#ask(query, this.#processes, cuts ? 0 : 1)
      if (cuts) this.onCut(count, `a drain or stop has waited ${limitMs} ms (finishTimeoutMs)`)
      const saving = hosts.all.filter((host) => host.retiring && hosts.applicationOf(host))
      if (count > 0 && !cuts) {
        const what = count === 1 ? '1 response' : `${count} responses`
        this.#waiting = { what, untilMs: beganMs + limitMs }
      } else if (saving.length > 0) {
        this.#waiting = { what: 'applications that have not exited yet', untilMs: 0 }
      } else break
      await sleep(clock, ROUND_MS)
    }
    this.#waiting = undefined
  }

  get #processes(): (HostProcess | PoolProcess)[] {
    return [...this.#deps.hosts.all, ...this.#deps.pools.all]
  }

  /** A process that does not answer counts with the responses of its last report, and at least with `silentMin`. */
  async #ask(
    query: ResponseQuery,
    processes: readonly (HostProcess | PoolProcess)[],
    silentMin: number,
  ): Promise<number> {
    const countOf = async (process: HostProcess | PoolProcess): Promise<number> =>
      (await process.responses(query)) ?? Math.max(process.reportedResponses, silentMin)
    return (await Promise.all(processes.map(countOf))).reduce((sum, count) => sum + count, 0)
  }
}
