/**
 * The turns of a worker with `durability: 'relaxed'` that the store does not have yet. While they are few and recent,
 * responses do not wait for them. After a failed commit the worker stays, because clients have seen its responses: the
 * store is asked which records it has, and gets the others again. Other workers have a backlog only after a failed
 * commit, and their output waits for it.
 */

import type { Clock } from '../../../base/world.ts'
import type { CommitRecord } from '../../../store/store.ts'
import type { CommitOwner, Committer } from './committer.ts'

/** Responses are sent early while the uncommitted turns and bytes are below these limits. */
export const BACKLOG_TURNS_MAX = 1_000
const BACKLOG_BYTES_MAX = 8 * 1024 * 1024
/** The oldest uncommitted turn must also be younger than this. */
export const BACKLOG_AGE_MS_MAX = 1_000
/** Limit for all workers of a host together. */
const HOST_BYTES_MAX = 64 * 1024 * 1024

interface Entry {
  readonly record: CommitRecord
  readonly bytes: number
  readonly atMs: number
}

interface BacklogDeps {
  readonly committer: Committer
  readonly clock: Clock
  readonly owner: CommitOwner
  /** According to the store, another host owns the worker. */
  readonly onFenced: () => void
}

export class Backlog {
  readonly #deps: BacklogDeps
  #entries: Entry[] = []
  #bytes = 0
  /** Waits for the store to say which records it has. Nothing is submitted until then. */
  #isQuerying = false
  /** Replaced when records have to be submitted again. */
  #submission: Submission
  /** The store refused a record, so another host may own the worker. */
  mayBeFenced = false

  constructor(deps: BacklogDeps) {
    this.#deps = deps
    this.#submission = new Submission(deps.owner)
  }

  get size(): number {
    return this.#entries.length
  }

  /**
   * Whether output may leave before the commit. A turn without changes has only read what clients know, or what is held
   * back together with its output.
   */
  maySendEarly(changed: boolean): boolean {
    const oldest = this.#entries[0]
    if (!changed || !oldest) return true
    return (
      this.#entries.length <= BACKLOG_TURNS_MAX &&
      this.#bytes <= BACKLOG_BYTES_MAX &&
      this.#deps.committer.backlogBytes <= HOST_BYTES_MAX &&
      this.#deps.clock.nowMs() - oldest.atMs < BACKLOG_AGE_MS_MAX
    )
  }

  submit(record: CommitRecord): void {
    const { committer, clock } = this.#deps
    const bytes = bytesOf(record)
    this.#entries.push({ record, bytes, atMs: clock.nowMs() })
    this.#count(bytes)
    if (this.#isQuerying) return
    if (committer.isStoreLost) this.failed('lost')
    else committer.submit(record, this.#submission)
  }

  /** The store has everything up to `seq`. */
  committed(seq: number): void {
    let count = 0
    while (count < this.#entries.length && this.#entries[count]!.record.seq <= seq) {
      this.#count(-this.#entries[count]!.bytes)
      count++
    }
    this.#entries.splice(0, count)
  }

  /** Forgets the records after `seq`, which the store has never got. */
  keepUpTo(seq: number): void {
    while ((this.#entries.at(-1)?.record.seq ?? 0) > seq) this.#count(-this.#entries.pop()!.bytes)
  }

  /** A record was refused or its outcome is unknown. Asks the store which records it has. */
  failed(why: 'fenced' | 'lost'): void {
    if (why === 'fenced') this.mayBeFenced = true
    const first = this.#entries[0]
    if (this.#isQuerying || !first) return
    this.#isQuerying = true
    // Stops records that still wait in the committer, because they will be sent again.
    this.#submission.isOver = true
    const { committer, owner } = this.#deps
    const querying = committer.lastSeq(first.record, () => owner.dropped)
    void querying.then((seq) => {
      if (!owner.dropped) this.#resubmit(seq)
    })
  }

  /** The worker is no longer here. Returns how many turns are lost. A record that only confirms a read loses nothing. */
  clear(): number {
    const lost = this.#entries.filter(({ record }) => record.set.length + record.remove.length > 0)
    this.#count(-this.#bytes)
    this.#entries = []
    return lost.length
  }

  #resubmit(seq: number | undefined): void {
    const { committer, owner, onFenced } = this.#deps
    if (seq === undefined || seq < (this.#entries[0]?.record.seq ?? 0) - 1) {
      onFenced()
      return
    }
    this.mayBeFenced = false
    // This may run further turns, whose records must not overtake the older ones.
    owner.committed(seq)
    this.#isQuerying = false
    this.#submission = new Submission(owner)
    for (const { record } of this.#entries) committer.submit(record, this.#submission)
  }

  #count(bytes: number): void {
    this.#bytes += bytes
    this.#deps.committer.backlogBytes += bytes
  }
}

export function bytesOf({ set }: Pick<CommitRecord, 'set'>): number {
  let bytes = 0
  for (const { name, value } of set) bytes += name.length + value.length
  return bytes
}

/** Owns the records in the committer. After `isOver`, they are discarded there and can be submitted again. */
class Submission implements CommitOwner {
  isOver = false
  readonly #owner: CommitOwner

  constructor(owner: CommitOwner) {
    this.#owner = owner
  }

  get dropped(): boolean {
    return this.isOver || this.#owner.dropped
  }

  get sentSeq(): number {
    return this.#owner.sentSeq
  }

  set sentSeq(seq: number) {
    this.#owner.sentSeq = seq
  }

  committed(seq: number): void {
    this.#owner.committed(seq)
  }

  commitFailed(seq: number, why: 'fenced' | Error): void {
    this.#owner.commitFailed(seq, why)
  }
}
