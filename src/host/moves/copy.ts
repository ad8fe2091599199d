/**
 * The sender of a copy: a worker's state goes to another host piece by piece while the worker serves, and the changes of
 * each turn go when the turn ends. There a `Replica` receives both. A move ends its copy with the fence. A standby is a
 * copy that goes on until its worker needs it.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { release } from '../../base/garbage.ts'
import type { Clock } from '../../base/world.ts'
import type { Section } from '../../store/store.ts'
import { isOfDatabase } from '../../worker/section.ts'
import type { Changes, SectionState } from '../../worker/state.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { namesOf, positionOf } from '../worker/sql/section-names.ts'
import type { Follower } from '../worker/turns/turn-commits.ts'
import { Digest } from './protocol/digest.ts'
import type { CopyMessage } from './protocol/messages.ts'

/** Takes a fraction of a millisecond on both event loops. A larger section is a piece of its own. */
const PIECE_BYTES = 32 * 1024
/**
 * Minimum pause between two pieces, in which both hosts serve other workers. It limits a copy to 30
 * MB/s. At three times that speed a copy adds a fifth to the median latency of other workers,
 * instead of a twentieth.
 */
const PAUSE_MS_MIN = 2
/** The pause is this many times as long as the piece took, for large sections and slow machines. */
const PAUSES_PER_PIECE = 9
/** Upper limit of that pause, so that the copy comes to an end. */
const SHARED_PAUSE_MS_MAX = 10
/** With more lag than this, the copy also waits for as long as the lag. */
const LAG_MS_MAX = 2
const PAUSE_MS_MAX = 50

/** Memory that the state needs on the other host. */
export function memoryBytes({ bytes, absentBytes }: SectionState): number {
  return bytes - absentBytes
}

/** State of up to this size is copied within `move.copyTimeoutMs`. Larger copies have more time in proportion. */
const TIMED_BYTES = 256 * 1024 * 1024

export function copyLimitMs(bytes: number, copyTimeoutMs: number): number {
  return copyTimeoutMs * Math.max(1, Math.ceil(bytes / TIMED_BYTES))
}

/** The way to the other host. */
interface CopyLink {
  send(message: CopyMessage): void
  /** Resolves when it can take more. */
  drained(): Promise<void>
  hasUnsent(): boolean
}

export class Copy implements Follower {
  /** The digest of what the replica must have after the messages so far. */
  readonly sent = new Digest()
  readonly #worker: OpenWorker
  readonly #clock: Clock
  readonly #epoch: number
  readonly #onNewEpoch: (() => void) | undefined
  /** Set from `start` to `stop`. */
  #link: CopyLink | undefined

  /**
   * The worker stays awake until `stop`. A copy belongs to one epoch: `onNewEpoch` is called instead of sending a turn
   * of a later one, which begins when a move is cancelled after its fence. It is also called when the copy is void.
   */
  constructor(worker: OpenWorker, clock: Clock, onNewEpoch?: () => void) {
    this.#worker = worker
    this.#clock = clock
    this.#epoch = worker.epoch
    this.#onNewEpoch = onNewEpoch
    worker.isStateShared = true
    worker.commits.follow(this)
  }

  /** The other host has accepted, and gets every turn from now on. The changes of earlier ones are in the sections. */
  start(link: CopyLink): void {
    this.#link = link
  }

  stop(): void {
    this.#link = undefined
    this.#worker.commits.unfollow(this)
  }

  onTurn(seq: number, { set, remove }: Changes): void {
    if (this.#worker.epoch === this.#epoch) this.#send({ type: 'changes', seq, set, remove })
    else this.#onNewEpoch?.()
  }

  onReloaded(): void {
    this.#onNewEpoch?.()
  }

  /**
   * Sends the sections that no turn has sent. It pauses between pieces, longer when the event loop is busy. Returns false
   * if the copy was stopped or its worker dropped. `skipsDatabase`: the other host reads that from its file.
   */
  async sendSections(skipsDatabase = false): Promise<boolean> {
    const worker = this.#worker
    const clock = this.#clock
    const link = this.#link
    if (!link) return false
    let piece: Section[] = []
    /** Values that were read from a file for this copy. Their memory is freed when they are sent. */
    const temporary: Uint8Array[] = []
    let bytes = 0
    const names = Array.from(worker.state.sections.keys())
    for (const name of names) {
      if (this.#isOver) return false
      if ((skipsDatabase && isOfDatabase(name)) || this.sent.has(name)) continue
      for (const each of groupOf(name, worker.state.sections)) {
        const value = worker.state.sections.get(each)
        if (value === undefined) continue
        if (value.length > 0 && worker.state.isAbsent(each)) temporary.push(value)
        piece.push({ name: each, value })
        bytes += each.length + value.length
      }
      if (bytes < PIECE_BYTES) continue
      const beganMs = clock.nowMs()
      this.#send({ type: 'sections', seq: worker.seq, set: piece })
      piece = []
      bytes = 0
      const restMs = (clock.nowMs() - beganMs) * PAUSES_PER_PIECE
      const pauseMs = Math.max(PAUSE_MS_MIN, Math.min(Math.round(restMs), SHARED_PAUSE_MS_MAX))
      await link.drained()
      const beforeMs = clock.nowMs()
      await sleep(pauseMs)
      const lagMs = clock.nowMs() - beforeMs - pauseMs
      if (lagMs > LAG_MS_MAX) await sleep(Math.min(lagMs, PAUSE_MS_MAX))
      if (!link.hasUnsent()) for (const value of temporary.splice(0)) release(value)
    }
    if (this.#isOver) return false
    if (piece.length > 0) this.#send({ type: 'sections', seq: worker.seq, set: piece })
    return true
  }

  get #isOver(): boolean {
    return this.#link === undefined || this.#worker.dropped
  }

  #send(message: CopyMessage): void {
    if (!this.#link) return
    this.sent.apply(message)
    this.#link.send(message)
  }
}

/**
 * The names of sections that are read together with this one. The owner may free the sections of a database. From then on
 * the first section of a group also stands for the others.
 */
function groupOf(name: string, sections: ReadonlyMap<string, Uint8Array>): readonly string[] {
  if (!isOfDatabase(name)) return [name]
  const { group, no } = positionOf(name)
  return no === 0 ? namesOf(group, (each) => sections.has(each)) : []
}
