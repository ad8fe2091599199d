/** What a search gives to the frame (`main.ts`, `explore.ts`), and the dice that it draws its cases with. */
import { createHash } from 'node:crypto'

export interface Finding {
  /** The same for every case that shows this fault: a smaller case counts if it has a finding of this kind. */
  readonly kind: string
  readonly text: string
}

export interface Outcome {
  readonly findings: readonly Finding[]
  /** What the case exercised. The frame adds these up, so that a search that tries nothing shows. */
  readonly counts?: Readonly<Record<string, number>>
}

export interface Setting {
  /** The folder of the Aries that is tried. */
  readonly checkout: string
  /** Aborted by Ctrl-C. A long case should then end early; its outcome is dropped. */
  readonly signal: AbortSignal
}

/** The processes that the cases share. */
export interface Rig<Case> {
  run(one: Case): Promise<Outcome>
  close(): Promise<void>
}

/** A case is plain JSON, so that `--case` can replay it. */
export interface Search<Case> {
  readonly name: string
  /** How many cases run at a time. */
  readonly lanes: number
  draw(dice: Dice): Case
  open(setting: Setting): Promise<Rig<Case>>
  /** Cases that are one step simpler, the boldest steps first. */
  smaller(one: Case): Iterable<Case>
}

export class Dice {
  readonly seed: number
  #throws = 0

  constructor(seed: number) {
    this.seed = seed
  }

  /** A whole number from 0 to `limit - 1`. */
  below(limit: number): number {
    const hash = createHash('sha256')
      .update(`${this.seed} ${this.#throws++}`)
      .digest()
    return hash.readUIntBE(0, 6) % limit
  }

  chance(probability: number): boolean {
    return this.below(1e6) < probability * 1e6
  }

  pick<const T>(items: readonly T[]): T {
    return items[this.below(items.length)]!
  }
}
