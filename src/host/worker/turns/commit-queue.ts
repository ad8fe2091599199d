/** Divides the records that wait for the store into transactions, so that small records do not wait for large ones. */
import type { Sample } from '../../../sickness/sampler.ts'
import type { CommitRecord } from '../../../store/store.ts'

/** Limits of one transaction, so that other processes get their turn. */
const BATCH_RECORDS_MAX = 1_000
const BATCH_BYTES_MAX = 8 * 1024 * 1024
/** A record of this size takes the store about as long as a whole transaction of small ones. */
const LARGE_BYTES = 64 * 1024
/** The store needs about as long for a section as for so many bytes. */
const SECTION_BYTES = 1_024

interface Queued {
  readonly record: CommitRecord
  readonly owner: { readonly dropped: boolean }
  readonly sample: Sample | undefined
  /** The store can take long for any record of its worker, so it counts as large. */
  readonly isCostly: boolean
}

/** Deleting a worker deletes all its sections, however many there are. */
function hasLargeRecord({ record: { set, remove, ends } }: Queued): boolean {
  let bytes = (set.length + remove.length) * SECTION_BYTES
  for (const { value } of set) bytes += value.byteLength
  return bytes >= LARGE_BYTES || ends === true
}

function isLarge(entry: Queued): boolean {
  return entry.isCostly || hasLargeRecord(entry)
}

/** Not the owner, because a worker that sends its records again has another one. */
function workerOf({ record: { id } }: Queued): string {
  return `${id.class}\0${id.key}`
}

/** A worker is in one running transaction at most, and its records leave the queue in order. */
export class CommitQueue<Entry extends Queued> {
  #waiting: Entry[] = []
  /** False: no waiting record is large. */
  #mayHaveLarge = false
  #delaysCostly = false

  add(entry: Entry): void {
    this.#waiting.push(entry)
    this.#mayHaveLarge ||= isLarge(entry)
  }

  get mayHaveLarge(): boolean {
    return this.#mayHaveLarge
  }

  /** Whether costly records now wait for one that is large by its size. Their time then says nothing about this machine. */
  get delaysCostly(): boolean {
    return this.#delaysCostly
  }

  /** Takes the records of workers that have a large one. Call it after each such transaction. `running`: the other one. */
  takeLarge(running: readonly Entry[]): Entry[] {
    this.#delaysCostly = false
    if (!this.#mayHaveLarge) return []
    const workers = new Set(this.#waiting.filter(isLarge).map(workerOf))
    this.#mayHaveLarge = workers.size > 0
    for (const entry of running) workers.delete(workerOf(entry))
    if (workers.size === 0) return []
    const batch = this.#takeBatch((entry) => workers.has(workerOf(entry)))
    this.#delaysCostly = batch.some(hasLargeRecord)
    if (this.#delaysCostly) {
      for (const { isCostly, sample } of batch.concat(this.#waiting))
        if (isCostly) sample?.discard()
    }
    return batch
  }

  /** Takes the records that follow no large one of their worker. */
  takeSmall(running: readonly Entry[]): Entry[] {
    if (!this.#mayHaveLarge && running.length === 0) return this.#takeBatch(() => true)
    const blocked = new Set(running.map(workerOf))
    return this.#takeBatch((entry) => {
      const worker = workerOf(entry)
      if (isLarge(entry)) blocked.add(worker)
      return !blocked.has(worker)
    })
  }

  /** Takes all records but those whose worker is in the transaction `running`. */
  takeAll(running: readonly Entry[]): Entry[] {
    const blocked = new Set(running.map(workerOf))
    return this.remove((entry) => !blocked.has(workerOf(entry)))
  }

  remove(isRemoved: (entry: Entry) => boolean): Entry[] {
    const [removed, kept]: [Entry[], Entry[]] = [[], []]
    for (const entry of this.#waiting) (isRemoved(entry) ? removed : kept).push(entry)
    this.#waiting = kept
    return removed
  }

  #takeBatch(mayTake: (entry: Entry) => boolean): Entry[] {
    const batch: Entry[] = []
    const skipped: Entry[] = []
    let bytes = 0
    let seen = 0
    for (const entry of this.#waiting) {
      const isFull = batch.length >= BATCH_RECORDS_MAX || bytes >= BATCH_BYTES_MAX
      // Empty records in a row share a transaction; see `TurnCommits.reloaded`.
      if (isFull && (entry.record.set.length > 0 || entry.owner !== batch.at(-1)!.owner)) break
      seen++
      if (entry.owner.dropped) entry.sample?.discard()
      else if (mayTake(entry)) {
        batch.push(entry)
        for (const { value } of entry.record.set) bytes += value.byteLength
      } else skipped.push(entry)
    }
    this.#waiting = skipped.concat(this.#waiting.slice(seen))
    return batch
  }
}
