/** The course of a push or a rollback. */
import { hostname, userInfo } from 'node:os'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { bytes, count } from '../../admin/text.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { accepted, ended } from '../shared/ledger.ts'
import {
  bytesOf,
  changesOf,
  contentsOf,
  type Entry,
  type Manifest,
  refuse,
} from '../shared/manifest.ts'
import { type Findings, LONG_STEP_MS, type Offer } from '../shared/steps.ts'
import type { Cluster, Reached } from './cluster.ts'
import { tryOnFront } from './front-trial.ts'
import type { Packed } from './pack.ts'
import { changeLines, restartLines } from './texts.ts'

/** A server limits the time of a request, so a large release takes several. */
const BATCH_BYTES = 32 * 1024 ** 2
const TRIAL_MS_DEFAULT = 30_000
const SETTLE_MS_MAX = 180_000
const POLL_MS = 100

/** What the command line lends to a change. */
export interface Tools {
  readonly remark: (text: string) => void
  /** Throws if nobody can be asked. */
  readonly confirm: (question: string) => Promise<boolean>
  /** Deploys what the nodes have staged, through the admin port `admin`. Resolves with the reason if that has failed. */
  readonly deploy: (
    admin: string,
    nodes: readonly string[],
    trialMs: number,
    goesBack: boolean,
  ) => Promise<string | undefined>
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
}

export interface Plan {
  readonly release: string
  /** Undefined: a rollback. */
  readonly packed?: Packed
  readonly commit?: string | undefined
  /** `configured`: as the release says. Undefined: the default. */
  readonly trialMs: number | 'configured' | undefined
  /** The release is older than the accepted one, so its tasks come before its workers. */
  readonly goesBack?: boolean
}

export interface ChangeResult {
  readonly cluster: string
  readonly release: string
  readonly members: readonly string[]
  /** They fetch the release when they are back. */
  readonly away: readonly string[]
  readonly sentBytes: number
  readonly restarts: readonly string[]
  /** Members that do not serve the accepted release, each with its reason. */
  readonly failures: readonly string[]
}

export class Change {
  readonly #cluster: Cluster
  readonly #plan: Plan
  readonly #tools: Tools
  readonly #push: { readonly token: string; readonly release: string }
  #findings = new Map<Reached, Findings>()
  #sentBytes = 0
  /** Whether clients may have met the release. */
  #hasServed = false

  constructor(cluster: Cluster, plan: Plan, tools: Tools) {
    this.#cluster = cluster
    this.#plan = plan
    this.#tools = tools
    this.#push = { token: cluster.token, release: plan.release }
  }

  /** Resolves when the release is accepted. */
  async run(): Promise<ChangeResult> {
    const cluster = this.#cluster
    const { release, packed, commit } = this.#plan
    const kind = packed ? 'push' : 'rollback'
    await cluster.begin({ kind, release, atMs: Date.now(), by: author(), commit })
    try {
      await cluster.spread(cluster.members)
      await this.#deliver()
      await this.#check()
      await this.#try()
      this.#tools.signal.throwIfAborted()
    } catch (error) {
      throw await this.#giveUp(error)
    }
    const all = [...this.#findings.values()]
    const epoch = all.find(({ epochs }) => (epochs.pushed ?? 0) >= epochs.active)?.epochs.pushed
    // After all machines were replaced, only the store remembers that file, and members would wait for it for ever.
    const map = all.every(({ lacksMap }) => lacksMap) ? undefined : cluster.ledger.map
    await cluster.decide(accepted({ ...cluster.ledger, map }, epoch)).catch((error: AriesError) => {
      const problem = `it is not known whether the ${kind} was recorded: ${error.message}`
      const todo = `if \`aries releases\` still shows the old release as current, run the ${kind} again`
      throw new AriesError(error.code, `${problem}\n${todo}`)
    })
    return {
      cluster: cluster.name,
      release,
      members: cluster.members
        .filter((each) => !this.#findings.get(each)!.leaves)
        .map(({ id }) => id),
      away: cluster.unreached.map(({ id }) => id),
      sentBytes: this.#sentBytes,
      restarts: restartLines(this.#findings),
      failures: await this.#settle(true),
    }
  }

  async #deliver(): Promise<void> {
    const { packed } = this.#plan
    const byFolder = Map.groupBy(this.#cluster.members, ({ state }) => state.folderId)
    const receivers = Array.from(byFolder.values(), ([first]) => first!)
    await this.#cluster.each(receivers, (member) =>
      packed ? this.#send(member, packed) : member.client.call('fetch', this.#push, LONG_STEP_MS),
    )
    if (!packed) return
    this.#tools.remark(`sent ${bytes(this.#sentBytes)} to ${count(receivers.length, 'machine')}`)
  }

  async #send({ client }: Reached, { folder, manifest, text }: Packed): Promise<object> {
    const { missing = [] } = await client.read<Offer>(client.stream('offer', this.#push, text))
    for (const batch of inBatches(missing.map((i) => manifest.entries[i]!))) {
      this.#tools.signal.throwIfAborted()
      const contents = Readable.from(contentsOf(folder, batch), { objectMode: false })
      await client.read(client.stream('fill', this.#push, contents))
      this.#sentBytes += bytesOf(batch)
    }
    return {}
  }

  async #check(): Promise<void> {
    const { members, ledger } = this.#cluster
    const { remark, confirm, signal } = this.#tools
    const { release, packed } = this.#plan
    const input = { ...this.#push, isRollback: !packed }
    const [all, before, after] = await Promise.all([
      this.#cluster.each(members, ({ client }) => client.call('check', input, LONG_STEP_MS)),
      this.#manifestOf(ledger.accepted),
      packed?.manifest ?? this.#manifestOf(release),
    ])
    this.#findings = new Map(members.map((member, i) => [member, all[i]!]))
    for (const line of changeLines(this.#findings, before && after && changesOf(before, after)))
      remark(line)
    signal.throwIfAborted()
    const losses = [...new Set(all.flatMap((findings) => findings.losses))]
    const risks = [
      losses.length > 0 &&
        `This removes ${losses.join(', ')}, which had traffic in the last 15 minutes.`,
      // A firewall may admit only the nodes, so this is no objection.
      all.every(({ storeProblem }) => storeProblem) &&
        `The fronts cannot open the store (${all[0]!.storeProblem}). If the new nodes cannot open it either, all later pushes fail, because a push needs the store.`,
    ].filter((risk) => risk !== false)
    if (risks.length > 0 && !(await confirm(`${risks.join(' ')} Go on?`)))
      refuse('the change was not confirmed at the prompt, so the command stops')
  }

  async #manifestOf(release: string | undefined): Promise<Manifest | undefined> {
    if (release === undefined) return undefined
    try {
      const text = await buffer(
        await this.#cluster.members[0]!.client.stream('manifest', { release }),
      )
      return JSON.parse(text.toString()) as Manifest
    } catch {
      // It serves only to list the changed files.
      return undefined
    }
  }

  /** A configuration is easier to undo than code, so it comes first, unless its routes need new modules. */
  async #try(): Promise<void> {
    const running = [...this.#findings].filter(
      ([{ state }, { leaves }]) => !state.isWaiting && !leaves,
    )
    const having = (role: string, holds: (findings: Findings) => boolean): Reached[] =>
      running
        .filter(([member, each]) => member.role === role && holds(each))
        .map(([member]) => member)
    const { trialMs: asked = TRIAL_MS_DEFAULT } = this.#plan
    const trialMs = asked === 'configured' ? (running[0]?.[1].trialMs ?? 0) : asked
    const deploying = having('node', ({ needsDeploy }) => needsDeploy)
    const tryCode = async (): Promise<void> => {
      const staging = having('node', ({ needsDeploy, addsModules }) => needsDeploy || addsModules)
      await this.#cluster.each(staging, ({ client }) =>
        client.call('stage', this.#push, LONG_STEP_MS),
      )
      if (deploying.length === 0) return
      const ms = running.some(([, { hasModules }]) => hasModules) ? trialMs : 0
      this.#hasServed ||= ms > 0
      const failure = await this.#tools.deploy(
        deploying[0]!.address,
        deploying.map(({ id }) => id),
        ms,
        this.#plan.goesBack === true,
      )
      if (failure !== undefined) refuse(failure)
    }
    const tryConfig = async (): Promise<Reached | undefined> => {
      const isChanged = ({ routes, settings }: Findings): boolean =>
        [settings, ...Object.values(routes)].some((list) => list.length > 0)
      if (trialMs === 0 || having('front', isChanged).length === 0) return undefined
      this.#hasServed = true
      const { release } = this.#plan
      const fronts = having('front', () => true)
      return tryOnFront({
        ...this.#tools,
        cluster: this.#cluster,
        fronts,
        release,
        durationMs: trialMs / 2,
      })
    }
    if (running.some(([, { addsModules }]) => addsModules)) {
      await tryCode()
      await tryConfig()
      return
    }
    const front = await tryConfig()
    // Its served files may need the new code.
    if (front && deploying.length > 0)
      await this.#cluster.each([front], ({ client }) =>
        client.call('unstage', this.#push, LONG_STEP_MS),
      )
    await tryCode()
  }

  /** Records the failure, and waits until the members are back. Returns the error for the user. */
  async #giveUp(thrown: unknown): Promise<AriesError> {
    const cluster = this.#cluster
    const isCancelled = this.#tools.signal.aborted && !(thrown instanceof AriesError)
    const { code, message } = isCancelled
      ? new AriesError('ARIES_E_RELEASE_REFUSED', 'the command was cancelled')
      : toAriesError(thrown, 'ARIES_E_FILE')
    const outcome = this.#hasServed ? 'undone' : 'refused'
    const failures = await cluster.decide(ended(cluster.ledger, outcome, message)).then(
      () => this.#settle(false),
      // The members go back when they no longer hear from this command.
      () => [],
    )
    const { accepted: current } = cluster.ledger
    return new AriesError(
      code,
      [
        `release ${this.#plan.release} is ${outcome}${current ? `, and the cluster keeps ${current}` : ''}:`,
        ...[message, ...failures].map((text) => text.replace(/^/gm, '  ')),
      ].join('\n'),
    )
  }

  /** Tells the members the outcome. Fronts come first, because they must stop sending to what the nodes drop. */
  async #settle(isAccepted: boolean): Promise<string[]> {
    const { members } = this.#cluster
    const waiting = members.filter(({ state }) => state.isWaiting)
    const isFirst = (member: Reached): boolean =>
      member.role === 'front' && !waiting.includes(member)
    const failures: string[] = []
    for (const group of [members.filter(isFirst), members.filter((member) => !isFirst(member))]) {
      await Promise.all(
        group.map(async (member) => {
          const why = await this.#settleMember(member, isAccepted)
          if (why !== undefined)
            failures.push(`${member.id} does not serve the accepted release: ${why}`)
        }),
      )
    }
    return failures
  }

  async #settleMember(member: Reached, isAccepted: boolean): Promise<string | undefined> {
    const { client, state: first } = member
    const { ledger } = this.#cluster
    // A member that starts closes its admin port for a while.
    const starts = isAccepted && first.isWaiting
    let why = 'the member did not switch to the release in time; see `aries status`'
    for (const endMs = performance.now() + SETTLE_MS_MAX; performance.now() < endMs; ) {
      try {
        await client.call('adopt', { ledger })
        if (isAccepted && this.#findings.get(member)!.leaves) return undefined
        const { isSettled, isReady, trouble } = await client.call('state', {})
        if (trouble !== undefined || (isSettled && (isReady || !starts))) return trouble
      } catch (error) {
        why = toAriesError(error).message
        if (!starts) return isAccepted && !this.#findings.get(member)!.leaves ? why : undefined
      }
      await sleep(POLL_MS)
    }
    return why
  }
}

function* inBatches(entries: readonly Entry[]): Generator<Entry[]> {
  let batch: Entry[] = []
  let batchBytes = 0
  for (const entry of entries) {
    // The receiver creates empty files as soon as their turn has come, so none may begin a batch.
    if (batchBytes >= BATCH_BYTES && entry[2] > 0) {
      yield batch
      batch = []
      batchBytes = 0
    }
    batch.push(entry)
    batchBytes += entry[2]
  }
  if (batch.length > 0) yield batch
}

function author(): string {
  let user = process.env['SUDO_USER'] ?? process.env['USER']
  try {
    user ??= userInfo().username
  } catch {
    // The user of a container may have no name.
  }
  return `${user ?? 'unknown'}@${hostname()}`.slice(0, 100)
}
