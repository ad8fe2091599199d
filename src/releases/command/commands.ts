/** `aries push`, `aries rollback` and `aries releases`. Each resolves with its result, as data and as text. */
import { count } from '../../admin/text.ts'
import { toAriesError } from '../../base/errors.ts'
import { wayTo } from '../../wire/admin-connector.ts'
import { historyOf, isAhead, type Ledger, runningAttempt } from '../shared/ledger.ts'
import { lowerPriority } from '../shared/low-priority.ts'
import { refuse } from '../shared/manifest.ts'
import type { BeforePlan } from './before.ts'
import { Change, type ChangeResult } from './change.ts'
import type { Plan, Tools } from './change-terms.ts'
import { runCheck } from './check-process.ts'
import { Cluster, type Command } from './cluster.ts'
import { commitOf } from './git.ts'
import { unlistedText } from './ignored-files.ts'
import { type Packed, pack } from './pack.ts'
import { type ProjectSettings, readProjectSettings } from './project-settings.ts'
import {
  commandText,
  historyText,
  indented,
  keptLines,
  leftOutLines,
  migratedText,
  sizeText,
} from './texts.ts'

export { firstIgnoreFile } from './ignored-files.ts'

export interface Access {
  /** The admin port of any member. */
  readonly admin: string
  readonly keys: readonly string[]
}

export interface Output {
  readonly data: unknown
  readonly text: string
  readonly hasFailed?: boolean
}

interface ChangeOptions {
  readonly isForced: boolean
  /** Name the deleted files that stay public. */
  readonly listsKept: boolean
}

interface PushOptions extends ChangeOptions {
  readonly configFile: string
  readonly trialMs: number | undefined
  readonly beforeMode: BeforePlan['mode']
}

export async function dryRun(
  { configFile, trialMs, beforeMode }: PushOptions,
  { keys }: Access,
): Promise<Output> {
  const settings = await readProjectSettings(configFile)
  const packed = pack(settings, keys)
  const files = packed.manifest.entries
    .filter(([, kind]) => kind !== 'folder')
    .map(([path]) => path)
  const leftOut = packed.leftOut.map(([path, why]) => ({ path, why }))
  const lines = leftOut.map(({ path, why }) => `left out: ${path} (${why})`)
  const refusal = unlistedText(settings, packed)
  const before = settings.before && beforeMode !== 'skip' ? commandText(settings.before) : undefined
  const check = settings.check && trialMs !== 0 ? commandText(settings.check) : undefined
  const commands = [
    ...(before ? [`push.before would run on one node: ${before}`] : []),
    ...(check ? [`push.check would run on this computer: ${check}`] : []),
  ]
  return {
    data: { release: packed.release, files, leftOut, before, check, refusal },
    text: [...files, ...lines, ...commands, sizeText(packed), refusal ?? []].flat().join('\n'),
    hasFailed: refusal !== undefined,
  }
}

interface Prepared {
  readonly settings: ProjectSettings
  readonly packed: Packed
}

/** The part of a push that needs no cluster. */
export async function prepare(configFile: string, keys: readonly string[]): Promise<Prepared> {
  const settings = await readProjectSettings(configFile)
  // The command often runs on a machine of the cluster.
  lowerPriority()
  const packed = pack(settings, keys)
  const unlisted = unlistedText(settings, packed)
  if (unlisted !== undefined) refuse(unlisted)
  return { settings, packed }
}

export async function push(
  { settings, packed }: Prepared,
  { trialMs, beforeMode: mode, isForced, listsKept }: PushOptions,
  access: Access,
  tools: Tools,
): Promise<Output> {
  const output = await change({ kind: 'push', isForced, listsKept }, access, tools, () => {
    for (const line of [sizeText(packed), ...leftOutLines(packed)]) tools.remark(line)
    const commit = commitOf(packed.folder)
    const { before, check, folder: cwd } = settings
    return {
      release: packed.release,
      packed,
      commit,
      before: before === undefined ? undefined : { text: commandText(before), mode },
      check:
        check === undefined
          ? undefined
          : {
              text: commandText(check),
              run: (timeoutMs, signal) =>
                runCheck({ command: check, cwd, keys: access.keys, timeoutMs }, signal),
            },
      trialMs: trialMs ?? (settings.setsTrial ? 'configured' : undefined),
    }
  })
  return output.data.check?.needsRollback ? takeBack(output.data, access, tools) : output
}

/** Rolls back a release that its check has convicted, and throws the error for the user. */
async function takeBack(
  { release, failures }: ChangeResult,
  access: Access,
  tools: Tools,
): Promise<never> {
  const command = { kind: 'rollback', isForced: false, listsKept: false } as const
  // The check itself has given traffic to the new routes.
  const confirm = async (): Promise<boolean> => true
  const [outcome, ...trouble] = await change(command, access, { ...tools, confirm }, (ledger) => {
    if (ledger.history.at(-1)!.release !== release)
      refuse('another push or rollback has begun meanwhile')
    return rollbackPlan(ledger, undefined, tools)
  }).then(
    ({ data }) => [`is rolled back, and the cluster has ${data.release} again`, ...data.failures],
    (error: unknown) => ['is accepted, and its rollback has failed', toAriesError(error).message],
  )
  const reasons = [...failures, ...trouble].map(indented)
  return refuse([`release ${release} ${outcome}:`, ...reasons].join('\n'))
}

export function rollback(
  { name, ...options }: ChangeOptions & { readonly name: string | undefined },
  access: Access,
  tools: Tools,
): Promise<Output> {
  return change({ kind: 'rollback', ...options }, access, tools, (ledger) =>
    rollbackPlan(ledger, name, tools),
  )
}

function rollbackPlan(ledger: Ledger, name: string | undefined, { remark }: Tools): Plan {
  const release = earlierRelease(ledger, name)
  const { commit } = ledger.history.findLast((each) => each.release === release) ?? {}
  remark(`back to release ${release}`)
  return { release, commit, trialMs: 0, goesBack: !isAhead(ledger, release) }
}

export async function history({ admin, keys }: Access): Promise<Output> {
  const cluster = await Cluster.connect(admin, keys)
  try {
    // Without the store, the members' copies are all there is to show.
    await cluster.readLedger().catch(() => undefined)
    const running = runningAttempt(cluster.ledger)
    const isLed = running !== undefined && (await cluster.isAlive(running))
    // On a full disk, old releases give way.
    const isOnDisk = (release: string): boolean =>
      cluster.members.some(({ state }) => state.releases.includes(release))
    const rows = historyOf(cluster.ledger, isLed, isOnDisk)
    return { data: rows, text: historyText(rows) }
  } finally {
    await cluster.close()
  }
}

/** Carries out a push or a rollback. */
export function change(
  { listsKept, ...command }: Command & ChangeOptions,
  access: Access,
  tools: Tools,
  plan: (ledger: Ledger) => Plan,
): Promise<Output & { readonly data: ChangeResult }> {
  return withCluster(command, access, tools, (cluster) =>
    carryOut(cluster, plan(cluster.ledger), tools, listsKept),
  )
}

/** Calls `work` when all members that a change needs are reached, and the ledger is read. */
export async function withCluster<T>(
  command: Command,
  access: Access,
  tools: Tools,
  work: (cluster: Cluster) => Promise<T>,
): Promise<T> {
  const cluster = await Cluster.connect(access.admin, access.keys, command)
  try {
    tools.remark(`cluster ${cluster.name} at ${wayTo(access.admin)}`)
    cluster.mustBeComplete()
    cluster.mustHaveOneOrigin()
    await cluster.readLedger()
    return await work(cluster)
  } finally {
    await cluster.close()
  }
}

export async function carryOut(
  cluster: Cluster,
  plan: Plan,
  tools: Tools,
  listsKept = false,
): Promise<Output & { readonly data: ChangeResult }> {
  const running = new Change(cluster, plan, tools).run()
  const result = await Promise.race([running, cluster.replaced])
  const { release, members, away, leftBehind, restarts, keptFiles, check, failures } = result
  const lines = [
    `release ${release} ${plan.edits ? 'runs with the changed variables' : 'is accepted'} on ${members.join(', ')}`,
    ...(check?.outcome === 'passed'
      ? [`push.check has passed, after ${count(check.runs, 'run')}`]
      : []),
    ...away.map(
      (id) =>
        `${id} is away, and fetches the ${plan.edits ? 'variables' : 'release'} when it is back`,
    ),
    ...leftBehind.map(
      ({ id, why }) => `${id} is left behind, and catches up by itself when it can: ${why}`,
    ),
    ...[migratedText(cluster.ledger) ?? []].flat(),
    ...(keptFiles && !plan.edits ? keptLines(keptFiles, listsKept) : []),
    ...restarts,
    ...failures,
  ]
  return { data: result, text: lines.join('\n'), hasFailed: failures.length > 0 }
}

function earlierRelease({ kept }: Ledger, name: string | undefined): string {
  const wanted = name ?? kept[0]?.before ?? refuse('there is no earlier release to roll back to')
  const found = kept.filter(({ release }) => release.startsWith(wanted))
  if (found.length === 1) return found[0]!.release
  const known = kept.map(({ release }) => release).join(', ') || 'none'
  const how = found.length === 0 ? 'no release' : 'more than one release'
  return refuse(`"${wanted}" names ${how} that the machines keep; available releases: ${known}`)
}
