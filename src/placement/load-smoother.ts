/**
 * Smooths the load of a node. It rises fast and falls slowly, so that a short lull attracts no work. The value for other
 * nodes includes recently arrived workers, as in MOSIX.
 */

/** Weight of the newest sample. */
const WEIGHTS = { rise: 0.5, fall: 0.25 }
/** Expected load of new workers is added for about this long, until measurements include it. */
const ARRIVAL_FADE_MS = 2_000

/** The fields of a `LoadVector` that fluctuate. */
export interface MeasuredLoad {
  readonly cpu: number
  readonly loop: number
  readonly requests: number
  readonly ioBytesPerSecond: number
}

export class LoadSmoother {
  #local: MeasuredLoad | undefined
  #arrivedCpu = 0

  /** A worker has arrived. `cpu`: the cores that it is expected to use. */
  workerArrived(cpu: number): void {
    this.#arrivedCpu += cpu
  }

  /** Adds a measurement over the last `elapsedMs`. */
  sample(now: MeasuredLoad, elapsedMs: number): { reported: MeasuredLoad; local: MeasuredLoad } {
    const local = smooth(this.#local, now)
    this.#local = local
    this.#arrivedCpu *= Math.exp(-elapsedMs / ARRIVAL_FADE_MS)
    return { reported: { ...local, cpu: local.cpu + this.#arrivedCpu }, local }
  }
}

function smooth(before: MeasuredLoad | undefined, now: MeasuredLoad): MeasuredLoad {
  if (!before) return now
  const mixed = (name: keyof MeasuredLoad): number => {
    const change = now[name] - before[name]
    return before[name] + change * (change > 0 ? WEIGHTS.rise : WEIGHTS.fall)
  }
  return {
    cpu: mixed('cpu'),
    loop: mixed('loop'),
    requests: mixed('requests'),
    ioBytesPerSecond: mixed('ioBytesPerSecond'),
  }
}
