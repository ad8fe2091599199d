/** A member's copy of the ledger: takes newer copies, writes the next version, and keeps the member's record on its disk. */
import { AriesError, toAriesError } from '../../base/errors.ts'
import { type Ledger, ledgerSchema, newest, rankOf, runningAttempt } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { MemberRecord, ReleaseFolder } from './folder.ts'
import type { StoredLedger } from './peers.ts'

/** Each failed try means that another node has written the ledger, mostly with the same change. */
const AMEND_TRIES_MAX = 5

interface LedgerCopyInit {
  readonly folder: ReleaseFolder
  readonly record: MemberRecord
  /** Undefined: the cluster has no nodes, or the member does not run yet. */
  readonly store: () => StoredLedger | undefined
  /** Adopts the newest copy of the other members. */
  readonly askPeers: () => Promise<void>
  readonly onChange: () => void
}

export class LedgerCopy {
  record: MemberRecord
  /** Why the disk does not have the record. The member goes on, because a full disk must not block a rollback. */
  unsaved: string | undefined
  readonly #init: LedgerCopyInit
  #writes: Promise<unknown> = Promise.resolve()

  constructor(init: LedgerCopyInit) {
    this.#init = init
    this.record = init.record
  }

  get ledger(): Ledger {
    return this.record.ledger
  }

  /** Makes `ledger` the next version, unless another one is. A command may repeat the call. */
  async decide(ledger: Ledger, asksStore = false): Promise<boolean> {
    const store = this.#init.store()
    const isSame = (other: Ledger): boolean => textOf(other) === textOf(ledger)
    if (store) {
      const { ledger: stored, text } = await store.read()
      // The store lacks the first push, and a restored backup lacks the last ones. Other members may know more of those.
      if ((stored?.version ?? 0) < this.ledger.version) await this.#init.askPeers()
      const current = newest([this.ledger, stored])
      const follows = current.version + 1 === ledger.version
      const isWritten = isSame(current) || (follows && (await store.replace(text, ledger)))
      await this.adopt(isWritten ? ledger : current)
      return isWritten
    }
    // A member that has restarted on a new machine would decide without what the store knows.
    if (asksStore) refuse('a push or rollback needs the store, which this member cannot reach yet')
    await this.write(({ ledger: own }) => (own.version < ledger.version ? { ledger } : {}))
    this.#init.onChange()
    return isSame(this.ledger)
  }

  /** Changes the ledger for the running attempt with this token. `change` returns its argument if nothing is left to do. */
  async amend(token: string, change: (ledger: Ledger) => Ledger): Promise<void> {
    for (let tries = 0; tries < AMEND_TRIES_MAX; tries++) {
      const { ledger } = this
      if (runningAttempt(ledger)?.token !== token)
        throw new AriesError('ARIES_E_PUSH_RUNS', 'the push of this code has ended')
      const next = change(ledger)
      if (next === ledger || (await this.decide(next))) return
    }
    refuse('the ledger of releases in the store changes too often; push again')
  }

  async adopt(ledger: Ledger): Promise<void> {
    if (rankOf(newest([this.ledger, ledger])) === rankOf(this.ledger)) return
    await this.write(({ ledger: own }) => ({ ledger: newest([own, ledger]) }))
    this.#init.onChange()
  }

  /** The record changes when the disk has it, or has refused it. */
  write(change: (record: MemberRecord) => Partial<MemberRecord>): Promise<void> {
    const done = this.#writes.then(async () => {
      const record = { ...this.record, ...change(this.record) }
      if (!this.unsaved && JSON.stringify(record) === JSON.stringify(this.record)) return
      this.unsaved = await this.#init.folder.write(record).then(
        () => undefined,
        (error: unknown) => toAriesError(error).message,
      )
      this.record = record
    })
    this.#writes = done.catch(() => undefined)
    return done
  }
}

/** The schema gives the fields one order. */
function textOf(ledger: Ledger): string {
  return JSON.stringify(ledgerSchema.parse(ledger))
}
