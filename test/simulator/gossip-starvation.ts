import { GossipBench } from './gossip-bench.ts'
import type { SimMember } from './gossip-cluster.ts'

/** A starved member runs for one time slice, then waits for a core. One wait in a hundred is ten times the median. */
const SLICE_MS = 3
const WAIT_SIGMA = 1
const FREEZE_MS_MAX = 60_000

export interface StarvationInit {
  readonly members: number
  /** How many of them lack CPU time. */
  readonly starved: number
  /** The median of their waits for a core. */
  readonly waitMs: number
  readonly seed: number
}

/** A cluster with the preset `local` in which the timers and reads of some members run late. */
export class Starvation {
  readonly bench: GossipBench
  readonly #init: StarvationInit

  constructor(init: StarvationInit) {
    this.#init = init
    this.bench = new GossipBench({ ...init, preset: 'local' })
    this.bench.startWarm()
    for (let index = 1; index <= init.starved; index++) this.#starve(this.bench.member(index))
  }

  /** Lets time pass. Counts each suspicion and each verdict once, however many members believe it. */
  run(durationMs: number): { suspicions: number; verdicts: number } {
    const claims = { suspect: new Set<string>(), unreachable: new Set<string>() }
    this.bench.onChange = (_observer, { id, state, version }) => {
      if (state === 'suspect' || state === 'unreachable') claims[state].add(`${id} ${version}`)
    }
    this.bench.wait(durationMs)
    return { suspicions: claims.suspect.size, verdicts: claims.unreachable.size }
  }

  /** Silences a member for good. Returns the time until another one considers it dead, a minute at most. */
  freeze(index: number): number {
    const { bench } = this
    const frozen = bench.member(index)
    bench.cluster.crash(frozen)
    const frozenMs = bench.clock.nowMs()
    bench.waitUntil(
      () =>
        bench.clock.nowMs() > frozenMs + FREEZE_MS_MAX ||
        bench.cluster.running().some((each) => bench.sees(each, frozen.id) === 'unreachable'),
      5,
    )
    return bench.clock.nowMs() - frozenMs
  }

  #starve(member: SimMember): void {
    const { cluster, clock, random } = this.bench
    cluster.pause(member)
    const normal =
      Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next())
    clock.after(this.#init.waitMs * Math.exp(WAIT_SIGMA * normal), () => {
      cluster.resume(member)
      clock.after(SLICE_MS, () => this.#starve(member))
    })
  }
}
