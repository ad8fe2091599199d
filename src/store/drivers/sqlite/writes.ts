import type { DatabaseSync, StatementSync } from 'node:sqlite'
import {
  claimRefusal,
  keptJobs,
  LAST_EPOCH,
  refusedClaim,
  TEST_SECTION_BYTES,
} from '../../common.ts'
import { lastNodeHash, wakeText } from '../../released.ts'
import type {
  ClaimRequest,
  ClaimResult,
  Incarnation,
  JobWrite,
  JobWriteResult,
  NodeIncarnation,
  NodeRecord,
  Release,
} from '../../store.ts'
import { inTransaction, type OpenFile } from './database.ts'
import type { Eraser } from './eraser.ts'
import type { Reads } from './reads.ts'
import { type Batch, type Call, type Commit, run } from './sqlite-ipc.ts'

/** The write calls of the store, on its thread. Times are from the clock of the machine. */
export class Writes {
  readonly #db: DatabaseSync
  readonly #file: OpenFile
  readonly #reads: Reads
  readonly #eraser: Eraser
  readonly #addNote: StatementSync
  readonly #changeNote: StatementSync
  readonly #register: StatementSync
  readonly #renew: StatementSync
  readonly #revoke: StatementSync
  readonly #end: StatementSync
  readonly #touch: StatementSync
  readonly #create: StatementSync
  readonly #raiseEpoch: StatementSync
  readonly #release: StatementSync
  readonly #turns: StatementSync
  readonly #set: StatementSync
  readonly #remove: StatementSync
  readonly #delete: StatementSync
  readonly #deleteSections: StatementSync
  readonly #raiseLastEpoch: StatementSync
  readonly #countQueuedJobs: StatementSync
  readonly #addJob: StatementSync
  readonly #changeJob: StatementSync
  readonly #forgetJobs: StatementSync

  constructor(db: DatabaseSync, file: OpenFile, reads: Reads, eraser: Eraser) {
    this.#db = db
    this.#file = file
    this.#reads = reads
    this.#eraser = eraser
    this.#addNote = db.prepare('INSERT INTO aries_meta VALUES (?, ?) ON CONFLICT DO NOTHING')
    this.#changeNote = db.prepare('UPDATE aries_meta SET value = ? WHERE name = ? AND value = ?')
    this.#register = db.prepare(
      `INSERT INTO aries_nodes VALUES (?, 1, 'active', ?)
       ON CONFLICT DO UPDATE SET incarnation = incarnation + 1, status = 'active',
         lease_until_ms = excluded.lease_until_ms
       RETURNING incarnation`,
    )
    const active = "WHERE id = ? AND incarnation = ? AND status = 'active'"
    this.#renew = db.prepare(
      `UPDATE aries_nodes SET lease_until_ms = ? ${active} AND lease_until_ms >= 0`,
    )
    this.#revoke = db.prepare(
      'UPDATE aries_nodes SET lease_until_ms = -abs(lease_until_ms) WHERE id = ?',
    )
    this.#end = db.prepare(`UPDATE aries_nodes SET status = ? ${active}`)
    this.#touch = db.prepare('UPDATE aries_nodes SET lease_until_ms = lease_until_ms WHERE id = ?')
    this.#create = db.prepare(
      `INSERT INTO aries_workers (class, key, node, incarnation, host, epoch, seq)
       VALUES (?, ?, ?, ?, ?, 1 + coalesce(
         (SELECT CAST(value AS INTEGER) FROM aries_meta WHERE name = '${LAST_EPOCH}'), 0), 0)
       RETURNING epoch`,
    )
    this.#raiseEpoch = db.prepare(
      `UPDATE aries_workers SET epoch = epoch + 1, node = ?, incarnation = ?, host = ?
       WHERE class = ? AND key = ?`,
    )
    this.#release = db.prepare(
      `UPDATE aries_workers SET epoch = epoch + 1, node = ?, incarnation = 0, host = ?
       WHERE class = ? AND key = ? AND epoch = ? AND node = ? AND incarnation = ?`,
    )
    this.#turns = db.prepare(
      `UPDATE aries_workers SET seq = ?, version = coalesce(?, version)
       WHERE class = ? AND key = ? AND epoch = ? AND seq = ? AND node = ? AND incarnation = ?
         AND EXISTS (SELECT 1 FROM aries_nodes n
           WHERE n.id = node AND n.incarnation = aries_workers.incarnation AND n.status = 'active')
       RETURNING id`,
    )
    this.#set = db.prepare(
      `INSERT INTO aries_sections VALUES (?, ?, ?)
       ON CONFLICT DO UPDATE SET value = excluded.value`,
    )
    this.#remove = db.prepare('DELETE FROM aries_sections WHERE worker = ? AND name = ?')
    this.#delete = db.prepare('DELETE FROM aries_workers WHERE id = ?')
    this.#deleteSections = db.prepare('DELETE FROM aries_sections WHERE worker = ?')
    this.#raiseLastEpoch = db.prepare(
      `INSERT INTO aries_meta VALUES ('${LAST_EPOCH}', ?) ON CONFLICT DO UPDATE SET value = excluded.value
       WHERE CAST(value AS INTEGER) < CAST(excluded.value AS INTEGER)`,
    )
    this.#countQueuedJobs = db.prepare(
      "SELECT count(*) AS count FROM aries_jobs WHERE state = 'queued'",
    )
    this.#addJob = db.prepare(
      'INSERT INTO aries_jobs VALUES (?, 1, ?, ?, ?, ?, ?) ON CONFLICT DO NOTHING',
    )
    this.#changeJob = db.prepare(
      `UPDATE aries_jobs SET version = version + 1, state = ?, node = ?, incarnation = ?, body = ?
       WHERE id = ? AND version = ?`,
    )
    this.#forgetJobs = db.prepare(
      `DELETE FROM aries_jobs WHERE state IN ('ended', 'lost') AND (made_ms < ? OR id NOT IN (
         ${keptJobs('body', '?')}))`,
    )
  }

  /** Each batch is one transaction. */
  run(batch: Exclude<Batch, { reads: unknown }>): unknown[] {
    const isDurable = !('writes' in batch && batch.writes.every(needsNoSync))
    return inTransaction(
      this.#db,
      () => {
        const replies =
          'writes' in batch ? batch.writes.map((call) => run(this, call)) : this.#commit(batch)
        // Checked before the transaction commits, so that a failure rolls it back.
        this.#file.check()
        return replies
      },
      isDurable,
    )
  }

  note(name: string, text: string, before: string | undefined): boolean {
    const { changes } =
      before === undefined
        ? this.#addNote.run(name, text)
        : this.#changeNote.run(text, name, before)
    return changes === 1
  }

  register(node: string, leaseMs: number): Incarnation {
    // The node may have been killed between a removal and its erasure.
    this.#eraser.eraseSoon()
    return Number(this.#register.get(node, Date.now() + leaseMs)?.['incarnation'])
  }

  renew(node: string, incarnation: Incarnation, leaseMs: number): boolean {
    return this.#renew.run(Date.now() + leaseMs, node, incarnation).changes === 1
  }

  revoke(node: string): NodeRecord | undefined {
    this.#revoke.run(node)
    return this.#reads.nodes().find(({ id }) => id === node)
  }

  /** `by`: see `Store.evict`. */
  end(
    status: 'left' | 'evicted',
    node: string,
    incarnation: Incarnation,
    by?: NodeIncarnation,
  ): boolean {
    if (by && !this.#reads.isActive(by.node, by.incarnation)) return false
    const hasEnded = this.#end.run(status, node, incarnation).changes === 1
    const isServing = (each: NodeRecord): boolean =>
      each.status === 'active' && each.leaseLeftMs > 0
    if (status === 'left' && !this.#reads.nodes().some(isServing)) this.#eraser.rebuildAtClose()
    return hasEnded
  }

  writeJob({ row, by, queueMax }: JobWrite): JobWriteResult {
    if (!this.#reads.isActive(by.node, by.incarnation)) return 'fenced'
    const { id, version, state, node, incarnation, body } = row
    if (version > 0) {
      const { changes } = this.#changeJob.run(state, node, incarnation, body, id, version)
      return changes === 1 ? 'ok' : 'conflict'
    }
    if (Number(this.#countQueuedJobs.get()?.['count']) >= (queueMax ?? Number.POSITIVE_INFINITY)) {
      return 'full'
    }
    const { changes } = this.#addJob.run(id, state, node, incarnation, Date.now(), body)
    return changes === 1 ? 'ok' : 'conflict'
  }

  forgetJobs(keep: number, keepMs: number): void {
    this.#forgetJobs.run(Date.now() - keepMs, keep)
  }

  claim(request: ClaimRequest): ClaimResult {
    const { id, node, incarnation, host } = request
    const owner = this.#reads.owner(id)
    const reason = claimRefusal(request, owner, this.#reads.isActive(node, incarnation))
    if (reason !== undefined) return refusedClaim(reason, owner)
    if (owner === undefined) {
      const row = this.#create.get(id.class, id.key, node, incarnation, host)
      return { ok: true, epoch: Number(row?.['epoch']), seq: 0 }
    }
    this.#raiseEpoch.run(node, incarnation, host, id.class, id.key)
    return { ok: true, epoch: owner.epoch + 1, seq: owner.seq }
  }

  release(releases: readonly Release[]): void {
    for (const { id, epoch, node, incarnation, wakeMs } of releases) {
      this.#release.run(
        wakeText(wakeMs),
        lastNodeHash(node),
        id.class,
        id.key,
        epoch,
        node,
        incarnation,
      )
    }
  }

  /** No worker has the id 0. The pages go to the log although they are free again. */
  testWrite(): void {
    for (const [i, bytes] of TEST_SECTION_BYTES.entries())
      this.#set.run(0, String(i), new Uint8Array(bytes))
    this.#deleteSections.run(0)
  }

  /** Returns which changes were applied. Each must begin with the turn after the last one, by its active owner. */
  #commit({ node, incarnation, changes, values }: Commit): boolean[] {
    // A write without effect shows whether the file accepts writes.
    if (changes.length === 0) this.#touch.run(node)
    const applied: boolean[] = []
    for (const change of changes) {
      const { id, epoch, firstSeq, lastSeq, version = null } = change
      const from = [id.class, id.key, epoch, firstSeq - 1, node, incarnation]
      const row = this.#turns.get(lastSeq, version, ...from)
      applied.push(row !== undefined)
      if (row === undefined) continue
      const worker = row['id'] as number
      if (change.ends || change.remove.length > 0) this.#eraser.eraseSoon()
      if (change.ends) {
        this.#deleteSections.run(worker)
        this.#delete.run(worker)
        this.#raiseLastEpoch.run(String(epoch))
        continue
      }
      for (const name of change.remove) this.#remove.run(worker, name)
      let end = change.at
      for (const [i, name] of change.set.entries()) {
        const begin = end
        end += change.sizes[i]!
        this.#set.run(worker, name, values.subarray(begin, end))
      }
    }
    return applied
  }
}

/**
 * Claims and ended incarnations become durable with the first commit after the claim. Before, only a power failure
 * can undo them, which also ends every process that owns workers.
 */
function needsNoSync({ name }: Call): boolean {
  return name === 'claim' || name === 'end'
}
