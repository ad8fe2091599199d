/** What the drivers have in common. */
import { AriesError } from '../base/errors.ts'
import { isReleased } from './released.ts'
import type {
  ClaimRefusal,
  ClaimRequest,
  ClaimResult,
  ListedWorker,
  NodeRecord,
  NodeStatus,
  OwnerRecord,
} from './store.ts'

/**
 * Name of the note with the highest epoch of all deleted workers. A new worker begins above it.
 * Otherwise a late commit of a deleted worker could match a new one with the same name.
 */
export const LAST_EPOCH = 'last-epoch'

/** The call has failed, and it is certain that the store has written nothing of it. */
export class StoreRefusal extends AriesError {
  constructor(message: string, options?: { cause?: unknown }) {
    super('ARIES_E_STORE', message, options)
  }
}

/** A refusal that is not about the call: no server takes writes now. */
export class StoreAway extends StoreRefusal {}

/** Sizes of the sections of `Store.testWrite`: small and large ones are kept in different places. */
export const TEST_SECTION_BYTES: readonly number[] = [...Array<number>(64).fill(900), 128 * 1024]

/** Throws `ARIES_E_STORE_NEWER` when the schema `found` is newer than the one this code knows. */
export function checkSchema(found: number, known: number): void {
  if (found <= known) return
  throw new AriesError(
    'ARIES_E_STORE_NEWER',
    `the store has schema version ${found}, written by a newer Aries; this version supports ${known}; upgrade Aries on this machine`,
  )
}

/** Why a claim is refused, given the current owner record. Undefined when it succeeds. */
export function claimRefusal(
  request: ClaimRequest,
  owner: OwnerRecord | undefined,
  claimerActive: boolean,
): ClaimRefusal | undefined {
  if (!claimerActive) return 'fenced'
  if ((owner?.epoch ?? 0) !== request.fromEpoch) return 'conflict'
  if (owner === undefined) return undefined
  if (owner.version > (request.classVersion ?? Number.POSITIVE_INFINITY)) return 'class-older'
  if (request.mode === 'handover' || !owner.ownerActive) return undefined
  const isSameOwner = owner.node === request.node && owner.incarnation === request.incarnation
  return isSameOwner ? undefined : 'owner-active'
}

/** The result of a refused claim, with the owner record if one exists. */
export function refusedClaim(reason: ClaimRefusal, owner: OwnerRecord | undefined): ClaimResult {
  return owner === undefined ? { ok: false, reason } : { ok: false, reason, owner }
}

/** A row of either store. PostgreSQL returns large numbers as text, and SQLite has no booleans. */
type Row = Readonly<Record<string, unknown>>

export function toOwner(row: Row): OwnerRecord {
  const incarnation = Number(row['incarnation'])
  return {
    id: { class: String(row['class']), key: String(row['key']) },
    node: isReleased({ incarnation }) ? '' : String(row['node']),
    incarnation,
    host: Number(row['host']),
    epoch: Number(row['epoch']),
    seq: Number(row['seq']),
    version: Number(row['version']),
    ownerActive: Boolean(row['active']),
  }
}

/** `bytes` is null when no details were read, and `changed_ms` when the store has no such time. */
export function toListed(row: Row): ListedWorker {
  if (row['bytes'] === null) return toOwner(row)
  const changed = row['changed_ms'] ?? null
  const stateBytes = Number(row['bytes'])
  const details = changed === null ? { stateBytes } : { stateBytes, changedMs: Number(changed) }
  return { ...toOwner(row), details }
}

export function toNode(row: Row): NodeRecord {
  return {
    id: String(row['id']),
    incarnation: Number(row['incarnation']),
    status: row['status'] as NodeStatus,
    leaseUntilMs: Math.abs(Number(row['lease_until_ms'])),
    leaseLeftMs: Number(row['lease_left_ms']),
    isRevoked: Number(row['lease_until_ms']) < 0,
  }
}

/** How many runs of each scheduled command are kept. */
export const RUNS_KEPT = 10

/** Selects the ids of the newest past jobs. A frequent schedule displaces only its own runs. `json`: the body as JSON. */
export function keptJobs(json: string, keep: string): string {
  return `SELECT id FROM (
      SELECT id, schedule, row_number() OVER (PARTITION BY schedule ORDER BY made_ms DESC, id) AS place
      FROM (
        SELECT id, made_ms, CASE WHEN body LIKE '%"kind":"schedule"%' THEN ${json} ->> 'module' END AS schedule
        FROM aries_jobs WHERE state IN ('ended', 'lost')
      ) AS past
    ) AS ranked WHERE place <= CASE WHEN schedule IS NULL THEN ${keep} ELSE ${RUNS_KEPT} END`
}
