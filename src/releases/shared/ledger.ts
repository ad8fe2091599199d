/**
 * What a cluster has decided about its releases. Each change is a compare-and-set of the whole ledger at one place: the
 * store, or without one the first member. So of two copies with one `origin`, the one with the higher `version` is right. Pure.
 */
import { z } from 'zod'
import { RELEASE_NAME } from './manifest.ts'

const KEPT_MAX = 10
const HISTORY_MAX = 100
const WHY_LENGTH_MAX = 300

const name = z.string().regex(RELEASE_NAME)

const attemptSchema = z.object({
  /** Drawn by the command that makes the attempt. */
  token: z.string(),
  kind: z.enum(['push', 'rollback']),
  release: name,
  atMs: z.number(),
  by: z.string(),
  commit: z.string().optional(),
  outcome: z.enum(['running', 'accepted', 'refused', 'undone', 'interrupted']),
  why: z.string().optional(),
})

/** The release that members serve, and the one with the cluster file of the highest epoch. */
export const choiceSchema = z.object({
  accepted: name.optional(),
  map: z.object({ release: name, epoch: z.number() }).optional(),
})

export const ledgerSchema = choiceSchema.extend({
  version: z.int().min(0),
  /** The token of the first push. A store or a disk may still have the ledger of another cluster. */
  origin: z.string().optional(),
  /** The last accepted releases, the newest first. `before`: the release that its push has replaced. */
  kept: z.array(z.object({ release: name, before: name.optional() })),
  /** The oldest first. */
  history: z.array(attemptSchema),
})

export type Attempt = z.output<typeof attemptSchema>
export type Choice = z.output<typeof choiceSchema>
export type Ledger = z.output<typeof ledgerSchema>

export const EMPTY_LEDGER: Ledger = { version: 0, kept: [], history: [] }

/** Only ledgers with the origin of the first one count. */
export function newest(ledgers: readonly (Ledger | undefined)[]): Ledger {
  return ledgers.reduce<Ledger>(
    (a, b) => (b && b.version > a.version && (a.origin ?? b.origin) === b.origin ? b : a),
    EMPTY_LEDGER,
  )
}

export function runningAttempt({ history }: Ledger): Attempt | undefined {
  const last = history.at(-1)
  return last?.outcome === 'running' ? last : undefined
}

/** An attempt that was still running can no longer be accepted. */
export function begun(ledger: Ledger, attempt: Omit<Attempt, 'outcome'>): Ledger {
  const earlier = ledger.history.map(
    (each): Attempt => (each.outcome === 'running' ? { ...each, outcome: 'interrupted' } : each),
  )
  const history = [...earlier, { ...attempt, outcome: 'running' as const }].slice(-HISTORY_MAX)
  return { ...ledger, version: ledger.version + 1, origin: ledger.origin ?? attempt.token, history }
}

export function ended(ledger: Ledger, outcome: Attempt['outcome'], why?: string): Ledger {
  const last = {
    ...ledger.history.at(-1)!,
    outcome,
    ...(why && { why: why.slice(0, WHY_LENGTH_MAX) }),
  }
  return { ...ledger, version: ledger.version + 1, history: ledger.history.with(-1, last) }
}

/**
 * `epoch`: that of the release's cluster file, unless that file does not count. An unchanged file counts, because the
 * commands of its virtual IPs lie beside it, and so that a new machine need not fetch an old release for it.
 */
export function accepted(ledger: Ledger, epoch: number | undefined): Ledger {
  const { release, kind } = ledger.history.at(-1)!
  // A second rollback goes further back, and not to the release that the first one has left.
  const keepsBefore = kind === 'rollback' || release === ledger.accepted
  const before = keepsBefore
    ? ledger.kept.find((each) => each.release === release)?.before
    : ledger.accepted
  const others = ledger.kept.filter((each) => each.release !== release)
  return {
    ...ended(ledger, 'accepted'),
    accepted: release,
    kept: [{ release, ...(before && { before }) }, ...others].slice(0, KEPT_MAX),
    ...(epoch !== undefined && epoch >= (ledger.map?.epoch ?? 0) && { map: { release, epoch } }),
  }
}

/** Whether the release was pushed after the accepted one, so that a rollback to it undoes another rollback. */
export function isAhead({ accepted: current = '', history }: Ledger, release: string): boolean {
  const pushed = history
    .filter(({ kind, outcome }) => kind === 'push' && outcome === 'accepted')
    .map((each) => each.release)
  return pushed.lastIndexOf(release) > pushed.lastIndexOf(current)
}

export function releasesOf({ accepted: release, map }: Choice): string[] {
  return [release, map?.release].filter((each) => each !== undefined)
}

/** The last release stays even if it was refused, so that its corrected successor need not send all files again. */
export function releasesToKeep(ledger: Ledger): string[] {
  const listed = [...ledger.kept, ...ledger.history.slice(-1)]
  return [...releasesOf(ledger), ...listed.map(({ release }) => release)]
}
