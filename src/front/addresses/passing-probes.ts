/** Probes in advance whether the addresses of this front could be passed on, so that the status can say why not. */
import type { FrontLink } from './front-links.ts'
import type { PassageMethods, Passages } from './passages.ts'

/** An operator who corrects a failure at once sees that soon. Each probe starts a process, so later ones come less often. */
const AGAIN_MS = { failed: 15_000, max: 600_000 }

export interface Way {
  readonly address: string
  readonly to: string
  readonly link: FrontLink<PassageMethods>
}

interface Result {
  readonly why: string | undefined
  readonly pauseMs: number
  readonly untilMs: number
}

export class PassingProbes {
  /** The probe that runs now. It does not reject. */
  running: Promise<void> | undefined
  readonly #passages: Passages
  /** By address. A front that starts again has a new link. */
  readonly #results = new WeakMap<object, Map<string, Result>>()

  constructor(passages: Passages) {
    this.#passages = passages
  }

  /** Call it regularly, while no address moves. */
  check(ways: readonly Way[]): void {
    if (this.running) return
    const way = ways.find(
      (each) =>
        this.#passages.whyNot(each.address) === undefined &&
        this.#passages.at(each.address) === undefined &&
        performance.now() >= (this.#resultOf(each)?.untilMs ?? 0),
    )
    if (way === undefined) return
    const probe = async (): Promise<void> => {
      if (await this.open(way)) await this.#passages.close(way.address)
      this.running = undefined
    }
    this.running = probe()
  }

  /** Opens a passage. Undefined: that does not work, and `whyNot` has the reason. */
  async open({ address, to, link }: Way) {
    const results = this.#results.getOrInsertComputed(link, () => new Map<string, Result>())
    const note = (why: string | undefined, pauseMs: number): void => {
      results.set(address, { why, pauseMs, untilMs: performance.now() + pauseMs })
    }
    try {
      const open = await this.#passages.open(address, to, link)
      note(undefined, AGAIN_MS.max)
      return open
    } catch (thrown) {
      const why = (thrown as Error).message
      const last = results.get(address)
      note(why, last?.why === why ? Math.min(2 * last.pauseMs, AGAIN_MS.max) : AGAIN_MS.failed)
      return undefined
    }
  }

  whyNot(way: Way): string | undefined {
    return this.#passages.whyNot(way.address) ?? this.#resultOf(way)?.why
  }

  notes(ways: readonly Way[]): string[] {
    return ways.flatMap((way) => {
      const why = this.whyNot(way)
      return why === undefined
        ? []
        : [
            `${way.address} would move to ${way.to} without passing on, which cuts long responses: ${why}`,
          ]
    })
  }

  #resultOf({ address, link }: Way): Result | undefined {
    return this.#results.get(link)?.get(address)
  }
}
