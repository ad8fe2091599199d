/**
 * Keeps one member on the release that the ledger has accepted. A push may stage another release for as long as its
 * command is heard from. Whatever happens to that command, the member then returns to what the ledger says.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { kindText } from '../../admin/release-rows.ts'
import { toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import type { Config } from '../../config/schema.ts'
import type { Migrations, ServingMember } from '../../member/release-follower.ts'
import { withoutOutput } from '../../wire/copies.ts'
import { type Choice, type Ledger, rankOf, runningAttempt, type Terms } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Findings } from '../shared/steps.ts'
import { AssetLister } from './asset-list.ts'
import { BeforeJobs } from './before-jobs.ts'
import type { MemberRecord, ReleaseFolder } from './folder.ts'
import { HeardCommands } from './heard-commands.ts'
import type { LedgerCopy } from './ledger-copy.ts'
import { type Machine, type MapSource, staged, withRunningCode } from './machine.ts'
import { migrationsOf, type StagedPush } from './migrations.ts'
import { Sources, type SourcesInit } from './sources.ts'
import { Tidier } from './tidier.ts'

const ROUND_MS = 3_000
/** Each attempt may start processes or fetch files. */
const RETRY_MS = 20_000
const POLL_MS = 20
const APPLY_MS_MAX = 60_000

interface FollowerInit extends SourcesInit {
  readonly role: 'front' | 'node'
  readonly log: Logger
}

interface Stage extends StagedPush {
  readonly map: MapSource
  readonly before: Config
  readonly variables: Config['variables']
}

export class Follower {
  readonly folder: ReleaseFolder
  readonly sources: Sources
  readonly copy: LedgerCopy
  readonly migrations: Migrations
  readonly commands = new HeardCommands()
  readonly before: BeforeJobs
  /** The token of the push that holds its trial. See `Migrations.isHeld`. */
  holder: string | undefined
  readonly init: FollowerInit
  readonly #assets: AssetLister
  readonly #tidier = new Tidier(this)
  /** Loads and applies the configuration. Undefined: the member has not started. */
  #refresh: (() => Promise<void>) | undefined
  #checked: Omit<Stage, 'before' | 'terms'> | undefined
  /** The release that was checked last, unless that was for a rollback. */
  #pushed: string | undefined
  #stage: Stage | undefined
  /** Changes of what the member runs, one at a time. */
  #changes: Promise<unknown> = Promise.resolve()
  #settledRank = -1
  /** The rank of the ledger whose cluster file could not be fetched, and is not needed. */
  #spareMapRank = -1
  #trouble: { readonly why: string; readonly rank: number; readonly atMs: number } | undefined
  readonly #stopping = new AbortController()

  constructor(init: FollowerInit) {
    this.init = init
    this.folder = init.folder
    this.sources = new Sources(init, () => void this.#settle())
    this.copy = this.sources.copy
    this.#assets = new AssetLister(init.folder, (release) => this.sources.load(release))
    this.before = new BeforeJobs({
      ...init,
      load: (release) => this.sources.load(release),
      code: () => this.sources.serving?.code?.(),
      onStarted: () => this.#tidier.recordUse(),
    })
    this.migrations = migrationsOf(this)
  }

  get #record(): MemberRecord {
    return this.copy.record
  }

  get note(): string | undefined {
    if (this.#trouble)
      return `this member does not serve the accepted release: ${withoutOutput(this.#trouble.why)}`
    if (this.copy.unsaved)
      return `this member cannot record which release it serves, and asks its peers after a restart: ${this.copy.unsaved}`
    const attempt = this.ledger.history.findLast(({ token }) => token === this.#stage?.token)
    return (
      this.#stage &&
      `a ${attempt ? kindText(attempt) : 'push'} tries the release ${this.#stage.release} on this member, and is not accepted yet`
    )
  }

  get ledger(): Ledger {
    return this.#record.ledger
  }

  get staged(): Stage | undefined {
    return this.#stage
  }

  /** A member that follows no longer only keeps the ledger, and serves that release after its next start. */
  get isSettled(): boolean {
    return this.#settledRank === rankOf(this.ledger) || this.#stopping.signal.aborted
  }

  /** Why the member does not serve what the present ledger says. */
  get trouble(): string | undefined {
    return this.#trouble?.rank === rankOf(this.ledger) ? this.#trouble.why : undefined
  }

  get hasRelease(): boolean {
    return this.#record.local.accepted !== undefined
  }

  /** Reads the configuration that the member should have now. */
  readonly load = async (): Promise<Config> => {
    const { loader, folder } = this.init
    const stage = this.#stage
    const { local } = this.#record
    const variables = stage ? stage.variables : this.sources.variables.accepted
    const loaded = await loader.toRun(
      local,
      stage?.release ?? local.accepted,
      variables,
      stage?.map,
    )
    if (loaded.release === undefined) return loaded
    await this.#listAssets(loaded)
    // A first push has no stage: the member starts with the release.
    const isNew = loaded.release === this.#pushed && (stage !== undefined || !this.#refresh)
    const config = await withRunningCode(
      { ...loaded, ...(isNew && { isNew }) },
      folder,
      this.sources.serving?.code?.(),
    )
    return stage ? staged(config, stage.before) : config
  }

  readMachine(): Promise<Machine> {
    return this.init.loader.readMachine(this.#record.local)
  }

  attach(serving: ServingMember): void {
    this.sources.serving = serving
  }

  /** The member runs. */
  start(refresh: () => Promise<void>): void {
    this.#refresh = refresh
    void this.#follow()
  }

  stop(): void {
    this.#stopping.abort()
  }

  /** Asks the peers for the accepted release, and fetches it. If that fails, the member keeps the release that it has. */
  async catchUp(): Promise<void> {
    await this.sources.learn()
    await this.#settle()
  }

  /** Resolves with a warning if the machine keeps a damaged copy. */
  fetch(release: string): Promise<string | undefined> {
    return this.#inTurn(async () => {
      if (this.folder.has(release)) return this.sources.repair(release)
      await this.sources.fetch(release)
      return undefined
    })
  }

  check(token: string, release: string, isRollback: boolean): Promise<Findings> {
    // After what an earlier push has left to do.
    void this.#settle()
    return this.#inTurn(async () => {
      const variables = this.sources.variables.of(token)
      const { findings, map, isBehind } = await this.init.loader.check({
        ...this.init,
        local: this.#record.local,
        ledger: this.ledger,
        serving: this.sources.serving,
        release,
        variables,
        isRollback,
      })
      // Copies with other variables have to prove themselves like those of a push, unless there is no time for that.
      const attempt = runningAttempt(this.ledger)
      const triesVariables = attempt?.variables !== undefined && !attempt.isUrgent
      this.#pushed = isRollback && !triesVariables ? undefined : release
      this.#checked = { token, release, map, isBehind, variables }
      return findings
    })
  }

  stage(token: string, terms: Terms | undefined): Promise<void> {
    return this.#inTurn(async () => {
      const checked = this.#checked
      if (checked?.token !== token || !this.#refresh)
        refuse('the member has restarted during the push; push again')
      this.#stage ??= { ...checked, terms, before: this.sources.serving!.member.config }
      await this.#tidier.recordUse()
      await this.#apply(checked.release)
    })
  }

  unstage(): Promise<void> {
    return this.#inTurn(() => {
      this.#stage = undefined
      // A node may still run the staged code, and the command may be lost before it takes that code back.
      this.#settledRank = -1
      return this.#apply(this.#record.local.accepted)
    })
  }

  get hasOptedOut(): boolean {
    const { machine } = this.init.loader
    return machine !== undefined && machine.folder === undefined
  }

  async #listAssets(config: Config | undefined): Promise<void> {
    if (this.init.role === 'front' && config?.push.keepAssetsMs)
      await this.#assets.update(
        this.ledger,
        this.ledAttempt !== undefined,
        config.push.keepAssetsMs,
      )
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopping
    this.#settledRank = -1
    while (!signal.aborted) {
      await this.#settle()
      await sleep(ROUND_MS, undefined, { signal, ref: false }).catch(() => undefined)
      if (signal.aborted) return
      await this.sources.learn(1)
      // Keys can also be changed by hand. The next round tries again.
      if (this.ledger.variables && !this.ledAttempt && this.sources.isFirst)
        await this.sources.variables.reseal().catch(() => undefined)
    }
  }

  /** Brings the member to what the ledger says. */
  #settle(): Promise<void> {
    return this.#inTurn(async () => {
      const { ledger } = this
      await this.#listAssets(this.sources.serving?.member.config)
      const trouble = this.#trouble
      const mustWait =
        trouble?.rank === rankOf(ledger) && performance.now() - trouble.atMs < RETRY_MS
      if ((mustWait && this.#refresh) || this.hasOptedOut || this.#stopping.signal.aborted) return
      // The command still leads the members to that release: workers before tasks, and tasks before pages.
      if (this.#refresh && this.ledAttempt?.isFinal) return
      try {
        await this.#fetchAccepted(ledger).catch(async (error: unknown) => {
          const { accepted, map } = this.#record.local
          // Neither a release that was not accepted nor an older one may stay because some files cannot be had.
          const isStale = this.#stage && this.#stage.release !== ledger.accepted
          if (isStale || (this.#refresh && accepted === ledger.accepted))
            await this.#serveAccepted({ ...ledger, accepted, map })
          throw error
        })
        const isSettled = this.#refresh
          ? await this.#serveAccepted({ ...ledger, map: this.#record.local.map })
          : ledger.accepted === undefined
        // Each round tries again, and the member's note says that its disk cannot be written.
        if (ledger.accepted)
          await this.folder.setCurrent(ledger.accepted).catch((error: unknown) => {
            if (!this.copy.unsaved) throw error
          })
        this.#trouble = undefined
        if (isSettled) this.#settledRank = rankOf(ledger)
      } catch (error) {
        this.#fail(error, ledger)
      }
      if (!this.#refresh || this.#stopping.signal.aborted) return
      await this.#tidier.tidy().catch((error: unknown) => {
        this.init.log.warn(
          { err: error },
          'old releases could not be deleted, and keep using disk space; check the disk and the permissions of `releases.folder`',
        )
      })
    })
  }

  /** The attempt whose command the member hears from. */
  get ledAttempt() {
    const attempt = runningAttempt(this.ledger)
    return attempt && this.commands.has(attempt.token) ? attempt : undefined
  }

  async #fetchAccepted(ledger: Ledger): Promise<void> {
    const { accepted, map } = ledger
    const { local } = this.#record
    const isCurrent = JSON.stringify({ accepted, map }) === JSON.stringify(local)
    if (isCurrent || this.#spareMapRank === rankOf(ledger)) return
    await this.sources.fetch(accepted)
    try {
      await this.sources.fetch(map?.release)
    } catch (error) {
      if (local.accepted === undefined) throw error
      // A rollback keeps the cluster file of a release that this machine may never have been able to store.
      await this.copy.write(() => ({ local: { accepted, map: local.map } }))
      if (local.map?.epoch !== map?.epoch) throw error
      this.#spareMapRank = rankOf(ledger)
      return
    }
    await this.copy.write(() => ({ local: { accepted, map } }))
  }

  /** False: a running push decides what the member serves. */
  async #serveAccepted(ledger: Ledger): Promise<boolean> {
    const { member, view, code } = this.sources.serving!
    const { accepted } = ledger
    const stage = this.#stage
    if (stage) {
      if (this.ledAttempt?.token === stage.token) return false
      code?.().cancel()
    } else if (this.#settledRank === rankOf(ledger)) return true
    while (stage && code?.().isDeploying) await sleep(POLL_MS)
    this.#stage = undefined
    this.#settledRank = -1
    if (stage || !this.#isInForce(accepted, ledger.map)) await this.#apply(accepted, ledger.map)
    if (!code || this.#stopping.signal.aborted) return true
    const { release, modules, hasStranded, isDeploying, isStarting } = code()
    const { codeRelease, variables } = member.config
    const isRunning = release === codeRelease && modules?.variables?.id === variables?.id
    if (isRunning && (!hasStranded || isDeploying)) return true
    if (isStarting) return false
    // The accepted code may be what the next command is about to replace.
    if (this.ledAttempt || rankOf(this.ledger) !== rankOf(ledger)) return false
    const last = ledger.history.at(-1)
    const isUrgent = last?.isUrgent === true && last.release === accepted
    // The way back from a failed push waits for no response.
    const skipsWait = stage !== undefined || hasStranded
    const order = { id: this.init.id, generation: 0, skipsWait, ...(isUrgent && { isUrgent }) }
    const { failure } = await view.ask('deploy', order)
    if (failure !== null) refuse(failure)
    this.init.log.info({ release: accepted }, 'the node runs the accepted release')
    return true
  }

  #isInForce(release: string | undefined, map: Choice['map']): boolean {
    const { config } = this.sources.serving!.member
    if (config.release !== release) return false
    const { variables } = this.#stage ?? this.ledger
    if (release !== undefined && config.variables?.id !== variables?.id) return false
    if (!map || config.map.epoch > map.epoch) return true
    // The same epoch is not enough: after a rollback, the commands of virtual IPs lie in another release.
    return config.mapFile.startsWith(this.folder.pathOf(map.release))
  }

  async #apply(release: string | undefined, map?: Choice['map']): Promise<void> {
    const { member } = this.sources.serving!
    const id = this.ledger.variables?.id
    await this.#refresh!()
    const endMs = performance.now() + APPLY_MS_MAX
    // A member that the cluster file no longer has stops instead.
    while (!this.#isInForce(release, map) && !this.#stopping.signal.aborted) {
      if (member.refusal) refuse(member.refusal)
      // A later ledger has come meanwhile, and has its own turn.
      if (!this.#stage && this.ledger.variables?.id !== id) return
      if (performance.now() > endMs)
        refuse(
          'the configuration of the release did not take effect in time; see the log of this member',
        )
      await sleep(POLL_MS)
    }
  }

  #fail(error: unknown, ledger: Ledger): void {
    const why = toAriesError(error).message
    if (why !== this.#trouble?.why)
      this.init.log.warn(
        `this member cannot serve the release that the cluster has accepted: ${why}`,
      )
    this.#trouble = { why, rank: rankOf(ledger), atMs: performance.now() }
  }

  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#changes.then(change)
    this.#changes = done.catch(() => undefined)
    return done
  }
}
