/** `aries push`, `aries rollback` and `aries releases`. Each resolves with its result, as data and as text. */
import { execFileSync } from 'node:child_process'
import { isAhead, type Ledger, runningAttempt } from '../shared/ledger.ts'
import { lowerPriority } from '../shared/low-priority.ts'
import { refuse } from '../shared/manifest.ts'
import { Change, type Plan, type Tools } from './change.ts'
import { Cluster } from './cluster.ts'
import { pack } from './pack.ts'
import { readProjectSettings } from './project-settings.ts'
import { type HistoryRow, historyText, leftOutLines, sizeText } from './texts.ts'

const GIT_TIMEOUT_MS = 10_000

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

export async function dryRun(configFile: string, { keys }: Access): Promise<Output> {
  const packed = pack(await readProjectSettings(configFile), keys)
  const files = packed.manifest.entries
    .filter(([, kind]) => kind !== 'folder')
    .map(([path]) => path)
  const leftOut = packed.leftOut.map(([path, why]) => ({ path, why }))
  const lines = leftOut.map(({ path, why }) => `left out: ${path} (${why})`)
  return {
    data: { release: packed.release, files, leftOut },
    text: [...files, ...lines, sizeText(packed)].join('\n'),
  }
}

export async function push(
  { configFile, trialMs }: { readonly configFile: string; readonly trialMs: number | undefined },
  access: Access,
  tools: Tools,
): Promise<Output> {
  const settings = await readProjectSettings(configFile)
  // The command often runs on a machine of the cluster.
  lowerPriority()
  const packed = pack(settings, access.keys)
  return change(access, tools, () => {
    for (const line of [sizeText(packed), ...leftOutLines(packed)]) tools.remark(line)
    return {
      release: packed.release,
      packed,
      commit: commitOf(packed.folder),
      trialMs: trialMs ?? (settings.setsTrial ? 'configured' : undefined),
    }
  })
}

export function rollback(name: string | undefined, access: Access, tools: Tools): Promise<Output> {
  return change(access, tools, (ledger) => {
    const release = earlierRelease(ledger, name)
    const { commit } = ledger.history.findLast((each) => each.release === release) ?? {}
    tools.remark(`back to release ${release}`)
    return { release, commit, trialMs: 0, goesBack: !isAhead(ledger, release) }
  })
}

export async function history({ admin, keys }: Access): Promise<Output> {
  const cluster = await Cluster.connect(admin, keys)
  try {
    // Without the store, the members' copies are all there is to show.
    await cluster.readLedger().catch(() => undefined)
    const { history: attempts, kept } = cluster.ledger
    const running = runningAttempt(cluster.ledger)
    const isDead = running && !(await cluster.isAlive(running))
    const current = attempts.findLast(({ outcome }) => outcome === 'accepted')
    const rows = attempts.toReversed().map((attempt): HistoryRow => {
      const { token: _, ...shown } = attempt
      return {
        ...shown,
        ...(attempt === running && isDead && { outcome: 'interrupted' }),
        isCurrent: attempt === current,
        isKept: kept.some(({ release }) => release === attempt.release),
      }
    })
    return { data: rows, text: historyText(rows) }
  } finally {
    await cluster.close()
  }
}

async function change(
  access: Access,
  tools: Tools,
  plan: (ledger: Ledger) => Plan,
): Promise<Output> {
  const cluster = await Cluster.connect(access.admin, access.keys)
  try {
    tools.remark(`cluster ${cluster.name} at ${access.admin}`)
    cluster.mustBeComplete()
    cluster.mustHaveOneOrigin()
    await cluster.readLedger()
    const result = await new Change(cluster, plan(cluster.ledger), tools).run()
    const { release, members, away, restarts, failures } = result
    const lines = [
      `release ${release} is accepted on ${members.join(', ')}`,
      ...away.map((id) => `${id} is away, and fetches the release when it is back`),
      ...restarts,
      ...failures,
    ]
    return { data: result, text: lines.join('\n'), hasFailed: failures.length > 0 }
  } finally {
    await cluster.close()
  }
}

function earlierRelease({ kept }: Ledger, name: string | undefined): string {
  const wanted = name ?? kept[0]?.before ?? refuse('there is no earlier release to roll back to')
  const found = kept.filter(({ release }) => release.startsWith(wanted))
  if (found.length === 1) return found[0]!.release
  const known = kept.map(({ release }) => release).join(', ') || 'none'
  const how = found.length === 0 ? 'no release' : 'more than one release'
  return refuse(`"${wanted}" names ${how} that the machines keep; available releases: ${known}`)
}

/** With a `+` if files differ from the commit. Undefined outside of a repository. */
function commitOf(folder: string): string | undefined {
  const git = (...args: string[]): string =>
    execFileSync('git', args, {
      cwd: folder,
      encoding: 'utf8',
      stdio: 'pipe',
      timeout: GIT_TIMEOUT_MS,
    }).trim()
  try {
    const commit = git('rev-parse', '--short=10', 'HEAD')
    return git('status', '--porcelain', '.') === '' ? commit : `${commit}+`
  } catch {
    return undefined
  }
}
