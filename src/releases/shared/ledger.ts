/**
 * What a cluster has decided about its releases. Each change is a compare-and-set of the whole ledger at one place: the
 * store, or without one the first member. So of two copies with one `origin`, the one with the higher `version` is right.
 * A running member of 0.9.0 drops the fields that it does not know, and expects no further `kind` or `outcome`. Pure.
 */
import { isDeepStrictEqual } from 'node:util'
import { z } from 'zod'
import type { HistoryRow } from '../../admin/release-rows.ts'
import { type ClassAtVersion, withMigrations } from '../../store/class-version.ts'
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
  /** Absent: it still runs, was interrupted, or is stored data of 0.7.0. */
  endedAtMs: z.number().optional(),
  by: z.string(),
  commit: z.string().optional(),
  outcome: z.enum(['running', 'accepted', 'refused', 'undone', 'interrupted']),
  why: z.string().optional(),
  /** A member that catches up does not wait for the code that this attempt has replaced. */
  isUrgent: z.boolean().optional(),
  /** Its code may have migrated states. */
  hasMigrated: z.boolean().optional(),
  /** Its release is accepted, although the command is still bringing that release to the members. */
  isFinal: z.boolean().optional(),
  /** The run of `push.before`. `started`: no command has seen its end. */
  before: z
    .object({
      outcome: z.enum(['started', 'succeeded', 'failed', 'unknown', 'skipped']),
      job: z.string().optional(),
      node: z.string().optional(),
    })
    .optional(),
  /** The verdict of `push.check`. Absent: the release has no check, or the attempt has ended without a verdict. */
  check: z.enum(['passed', 'failed', 'skipped']).optional(),
  /** Set for `aries env`, which is entered as a rollback to the accepted release: the names that it changes, shortened. */
  variables: z.string().optional(),
})

/** `id`: the token of the command that has made the last change. `sealed`: each value by its name. */
const variablesSchema = z.object({ id: z.string(), sealed: z.record(z.string(), z.string()) })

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
  /** Releases that were not accepted, and whose code stored states may need. One for each version of a class. */
  migrations: z
    .array(z.object({ class: z.string(), version: z.number(), release: name }))
    .optional(),
  /** The job of `push.before` whose end no command has recorded. No other such job may start meanwhile. */
  openJob: z.object({ job: z.string(), node: z.string() }).optional(),
  /** Those of `aries env`. They belong to no release, so a rollback keeps them. Once set, the field stays. */
  variables: variablesSchema.optional(),
  /** They take the place of `variables` if the running attempt is accepted. */
  triedVariables: variablesSchema.optional(),
  /** The oldest first. */
  history: z.array(attemptSchema),
})

/** What the check of a release has found out about its acceptance. */
export const termsSchema = z.object({
  /** That of the release's cluster file, unless that file does not count. */
  epoch: z.number().optional(),
  /** After all machines were replaced, only the store remembers the ledger's cluster file, and members would wait for it for ever. */
  lacksMap: z.boolean(),
  /** A deploy has shown that the release reads all stored states. */
  readsAllStates: z.boolean(),
  /** A front has yet to try the configuration, so no node accepts the release. */
  awaitsFronts: z.boolean().optional(),
})

export type Terms = z.output<typeof termsSchema>
export type Attempt = z.output<typeof attemptSchema>
export type Choice = z.output<typeof choiceSchema>
export type Ledger = z.output<typeof ledgerSchema>
export type SealedVariables = z.output<typeof variablesSchema>
export type OpenJob = NonNullable<Ledger['openJob']>

export const EMPTY_LEDGER: Ledger = { version: 0, kept: [], history: [] }

/**
 * Orders the copies of a ledger. A store that has lost a decision may give its version a second time. An acceptance then
 * wins, because states may have been migrated for it. A copy that 0.8.0 has stored lacks `openJob`, and loses,
 * as does one of 0.9.0, which lacks `variables`.
 */
export function rankOf({ version, history, openJob, variables }: Ledger): number {
  const last = history.at(-1)
  const isAccepted = last && outcomeWithoutCommand(last) === 'accepted'
  return version + (isAccepted ? 0.5 : 0) + (openJob ? 0.25 : 0) + (variables ? 0.125 : 0)
}

/** Only ledgers with the origin of the first one count. A running member of 0.9.0 cannot take the variables away. */
export function newest(ledgers: readonly (Ledger | undefined)[]): Ledger {
  return ledgers.reduce<Ledger>((a, b) => {
    if (!b || rankOf(b) <= rankOf(a) || (a.origin ?? b.origin) !== b.origin) return a
    return a.variables && !b.variables ? { ...b, variables: a.variables } : b
  }, EMPTY_LEDGER)
}

export function runningAttempt({ history }: Ledger): Attempt | undefined {
  const last = history.at(-1)
  return last?.outcome === 'running' ? last : undefined
}

/** A rollback or a forced push without a trial is running, and nothing may slow it. */
export function isUrgent(ledger: Ledger): boolean {
  return runningAttempt(ledger)?.isUrgent === true
}

export function outcomeWithoutCommand({ outcome, isFinal }: Attempt): Attempt['outcome'] {
  if (outcome !== 'running') return outcome
  return isFinal ? 'accepted' : 'interrupted'
}

/** The attempts, the newest first. `isLed`: the command of the running one is alive. */
export function historyOf(
  { history, kept }: Ledger,
  isLed: boolean,
  isOnDisk: (release: string) => boolean,
): HistoryRow[] {
  const current = history.findLast((each) => outcomeWithoutCommand(each) === 'accepted')
  const usable = kept.map(({ release }) => release).filter(isOnDisk)
  return history.toReversed().map((attempt, i): HistoryRow => {
    const { token: _, isUrgent: _isUrgent, isFinal: _isFinal, hasMigrated, ...shown } = attempt
    const outcome = i === 0 && isLed ? attempt.outcome : outcomeWithoutCommand(attempt)
    const isStopped = hasMigrated && outcome !== 'running' && outcome !== 'accepted'
    return {
      ...shown,
      kind: attempt.variables === undefined ? attempt.kind : 'env',
      outcome: isStopped ? 'stopped' : outcome,
      isCurrent: attempt === current,
      isKept: usable.includes(attempt.release),
    }
  })
}

/** An attempt that was still running can no longer be accepted. `sealed`: the variables that the attempt tries. */
export function begun(
  ledger: Ledger,
  attempt: Omit<Attempt, 'outcome'>,
  sealed?: SealedVariables['sealed'],
): Ledger {
  const earlier = ledger.history.map(
    (each): Attempt => ({ ...each, outcome: outcomeWithoutCommand(each) }),
  )
  const history = [...earlier, { ...attempt, outcome: 'running' as const }].slice(-HISTORY_MAX)
  return {
    ...ledger,
    version: ledger.version + 1,
    origin: ledger.origin ?? attempt.token,
    history,
    triedVariables: sealed && { id: attempt.token, sealed },
  }
}

function withLast(ledger: Ledger, change: Partial<Attempt>): Ledger {
  const history = ledger.history.with(-1, { ...ledger.history.at(-1)!, ...change })
  return { ...ledger, version: ledger.version + 1, history }
}

/** Records when and how the last attempt has ended. Call it on the result of `ended` or `accepted`, whose version it keeps. */
export function endedAt(ledger: Ledger, endedAtMs: number, check?: Attempt['check']): Ledger {
  return { ...withLast(ledger, { endedAtMs, ...(check && { check }) }), version: ledger.version }
}

/** The running attempt has failed. */
export function ended(ledger: Ledger, outcome: 'refused' | 'undone', why: string): Ledger {
  const { triedVariables: _, ...others } = ledger
  return withLast(others, { outcome, why: why.slice(0, WHY_LENGTH_MAX) })
}

/** The running attempt is about to start this job. */
export function beforeStarted(ledger: Ledger, openJob: OpenJob): Ledger {
  return { ...withLast(ledger, { before: { outcome: 'started', ...openJob } }), openJob }
}

/** The open job has ended. It may be that of an earlier attempt. */
export function beforeEnded(ledger: Ledger, outcome: 'succeeded' | 'failed' | 'unknown'): Ledger {
  const { openJob, ...others } = ledger
  const history = ledger.history.map((each) =>
    openJob && each.before?.job === openJob.job
      ? { ...each, before: { ...each.before, outcome } }
      : each,
  )
  return { ...others, version: ledger.version + 1, history }
}

/** Records the verdict of `push.check` for the last attempt, which may have ended. */
export function checked(ledger: Ledger, check: Attempt['check']): Ledger {
  return withLast(ledger, { check })
}

/** The running attempt may migrate states to these versions. See `withMigrations`. */
export function migrating(
  ledger: Ledger,
  versions: readonly ClassAtVersion[],
  hasStarted: boolean,
): Ledger {
  const { release, isFinal, hasMigrated } = ledger.history.at(-1)!
  const own = versions.map((each) => ({ ...each, release }))
  const migrations = withMigrations(ledger.migrations ?? [], own, hasStarted)
  const isKnown = hasMigrated && isDeepStrictEqual(migrations, ledger.migrations)
  return isFinal || isKnown ? ledger : { ...withLast(ledger, { hasMigrated: true }), migrations }
}

/** The running attempt migrates all other states, or has migrated them, so there is no way back. */
export function madeFinal(ledger: Ledger, terms: Terms): Ledger {
  if (ledger.history.at(-1)!.isFinal) return ledger
  // A node that has restarted meanwhile needs `migrations` until it runs the release.
  return withLast(withRelease(ledger, { ...terms, readsAllStates: false }), { isFinal: true })
}

export function accepted(ledger: Ledger, terms: Terms): Ledger {
  return withLast(withRelease(ledger, terms), { outcome: 'accepted' })
}

/**
 * An unchanged cluster file counts, because the commands of its virtual IPs lie beside it, and so that a new machine need
 * not fetch an old release for it.
 */
function withRelease(
  { triedVariables, ...ledger }: Ledger,
  { epoch, lacksMap, readsAllStates }: Terms,
): Ledger {
  const { release, kind, token } = ledger.history.at(-1)!
  // A second rollback goes further back, and not to the release that the first one has left.
  const keepsBefore = kind === 'rollback' || release === ledger.accepted
  const before = keepsBefore
    ? ledger.kept.find((each) => each.release === release)?.before
    : ledger.accepted
  const others = ledger.kept.filter((each) => each.release !== release)
  const map = lacksMap ? undefined : ledger.map
  return {
    ...ledger,
    ...(triedVariables?.id === token && { variables: triedVariables }),
    accepted: release,
    kept: [{ release, ...(before && { before }) }, ...others].slice(0, KEPT_MAX),
    map: epoch !== undefined && epoch >= (map?.epoch ?? 0) ? { release, epoch } : map,
    migrations: readsAllStates ? undefined : ledger.migrations,
  }
}

/** Whether the release was pushed after the accepted one, so that a rollback to it undoes another rollback. */
export function isAhead({ accepted: current = '', history }: Ledger, release: string): boolean {
  const pushed = history
    .filter((each) => each.kind === 'push' && outcomeWithoutCommand(each) === 'accepted')
    .map((each) => each.release)
  return pushed.lastIndexOf(release) > pushed.lastIndexOf(current)
}

export function releasesOf({ accepted: release, map }: Choice): string[] {
  return [release, map?.release].filter((each) => each !== undefined)
}

/** The releases that stay even on a full disk. */
export function neededReleases(ledger: Ledger): string[] {
  const others = [ledger.kept[0]?.before, runningAttempt(ledger)?.release]
  return [
    ...releasesOf(ledger),
    ...(ledger.migrations ?? []).map(({ release }) => release),
    ...others.filter((each) => each !== undefined),
  ]
}

/** The newest first. The last release stays even if it was refused, so that its corrected successor need not send all files again. */
export function releasesToKeep(ledger: Ledger): string[] {
  const listed = [...ledger.kept, ...ledger.history.slice(-1)]
  return [...neededReleases(ledger), ...listed.map(({ release }) => release)]
}
