/**
 * Keeps one member on the release that the ledger has accepted. A push may stage another release for as long as its
 * command is heard from. Whatever happens to that command, the member then returns to what the ledger says.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { adminAddressOf } from '../../admin/text.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { realWorld, sample } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import type { Migrations, ServingMember } from '../../member/release-follower.ts'
import { withoutOutput } from '../../wire/copies.ts'
import {
  type Choice,
  type Ledger,
  madeFinal,
  migrating,
  newest,
  rankOf,
  runningAttempt,
  type Terms,
} from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Findings, MemberState, Peer } from '../shared/steps.ts'
import { AssetLister, keptFiles } from './asset-list.ts'
import { BeforeJobs } from './before-jobs.ts'
import type { MemberRecord, ReleaseFolder } from './folder.ts'
import { HeardCommands } from './heard-commands.ts'
import { LedgerCopy } from './ledger-copy.ts'
import type { Loader } from './loader.ts'
import { type Machine, type MapSource, staged, withRunningCode } from './machine.ts'
import { fetchRelease, newerLedger, repairRelease, StoredLedger } from './peers.ts'

const ROUND_MS = 3_000
/** Each attempt may start processes or fetch files. */
const RETRY_MS = 20_000
const POLL_MS = 20
const APPLY_MS_MAX = 60_000
/** Less than the command waits for a step. */
const GIVE_WAY_MS_MAX = 15_000
const PEERS_ASKED_MAX = 16

interface FollowerInit {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly loader: Loader
  readonly folder: ReleaseFolder
  readonly record: MemberRecord
  readonly log: Logger
}

interface Stage {
  readonly token: string
  readonly release: string
  readonly map: MapSource
  /** See `Migrations`. */
  readonly isBehind: boolean
  readonly before: Config
  /** Undefined: the member is a front, which never changes the ledger for a push. */
  readonly terms: Terms | undefined
}

export class Follower {
  readonly folder: ReleaseFolder
  readonly copy: LedgerCopy
  readonly migrations: Migrations
  readonly commands = new HeardCommands()
  readonly before: BeforeJobs
  /** The token of the push that holds its trial. See `Migrations.isHeld`. */
  holder: string | undefined
  readonly #init: FollowerInit
  readonly #assets: AssetLister
  #serving: ServingMember | undefined
  /** Loads and applies the configuration. Undefined: the member has not started. */
  #refresh: (() => Promise<void>) | undefined
  #checked: Omit<Stage, 'before' | 'terms'> | undefined
  #stage: Stage | undefined
  /** Changes of what the member runs, one at a time. */
  #changes: Promise<unknown> = Promise.resolve()
  #settledRank = -1
  /** The rank of the ledger whose cluster file could not be fetched, and is not needed. */
  #spareMapRank = -1
  #migrationsAskedMs = Number.NEGATIVE_INFINITY
  #trouble: { readonly why: string; readonly rank: number; readonly atMs: number } | undefined
  readonly #stopping = new AbortController()

  constructor(init: FollowerInit) {
    this.#init = init
    this.folder = init.folder
    this.#assets = new AssetLister(init.folder, (release) => this.#loadOther(release))
    const copy = new LedgerCopy({
      ...init,
      store: () => this.#store,
      askPeers: async () => {
        const alive = this.#others.filter(({ isAway }) => !isAway).slice(0, PEERS_ASKED_MAX)
        await copy.adopt(await newerLedger(alive, this.keys, this.ledger))
      },
      onChange: () => void this.#settle(),
    })
    this.copy = copy
    this.before = new BeforeJobs({
      ...init,
      load: (release) => this.#loadOther(release),
      code: () => this.#serving?.code?.(),
      onStarted: () => this.#recordUse(),
    })
    const isHeld = (): boolean => this.holder !== undefined && this.holder === this.#stage?.token
    const stage = (): Stage | undefined => this.#stage
    const isFinal = (): boolean =>
      copy.ledger.history.some((each) => each.token === stage()?.token && each.isFinal)
    this.migrations = {
      get releases() {
        return copy.ledger.migrations ?? []
      },
      get accepted() {
        return copy.ledger.accepted
      },
      get isBehind() {
        return stage()?.isBehind === true
      },
      get isFinal() {
        return isFinal()
      },
      get awaitsFronts() {
        return stage()?.terms?.awaitsFronts === true && !isFinal()
      },
      get isHeld() {
        return isHeld()
      },
      add: (release, versions, hasStarted) =>
        this.#amend(release, (ledger) => migrating(ledger, versions, hasStarted)),
      complete: (release) => this.#amend(release, madeFinal),
      load: (release) => this.#loadOther(release),
    }
  }

  get #record(): MemberRecord {
    return this.copy.record
  }

  get note(): string | undefined {
    if (this.#trouble)
      return `this member does not serve the accepted release: ${withoutOutput(this.#trouble.why)}`
    if (this.copy.unsaved)
      return `this member cannot record which release it serves, and asks its peers after a restart: ${this.copy.unsaved}`
    return (
      this.#stage &&
      `a push tries the release ${this.#stage.release} on this member (\`aries push\` is running); the release is not accepted yet`
    )
  }

  get ledger(): Ledger {
    return this.#record.ledger
  }

  get hasRelease(): boolean {
    return this.#record.local.accepted !== undefined
  }

  get keys(): readonly string[] {
    return this.#serving?.member.keyRing.keys ?? this.#init.loader.machine?.keys.keys ?? []
  }

  /** Reads the configuration that the member should have now. */
  readonly load = async (): Promise<Config> => {
    const { loader, folder } = this.#init
    const stage = this.#stage
    const { local } = this.#record
    const loaded = await loader.toRun(local, stage?.release ?? local.accepted, stage?.map)
    if (loaded.release === undefined) return loaded
    await this.#listAssets(loaded)
    const config = await withRunningCode(loaded, folder, this.#serving?.code?.())
    return stage ? staged(config, stage.before) : config
  }

  readMachine(): Promise<Machine> {
    return this.#init.loader.readMachine(this.#record.local)
  }

  attach(serving: ServingMember): void {
    this.#serving = serving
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
    await this.#learn(PEERS_ASKED_MAX)
    await this.#settle()
  }

  async state(asksStore: boolean): Promise<MemberState> {
    const store = this.#store
    if (asksStore && store) await this.copy.adopt(newest([(await store.read()).ledger]))
    const { ledger } = this
    const serving = this.#serving
    const { copyFailure, copyDelay } = serving?.code?.() ?? {}
    return {
      id: this.#init.id,
      cluster: serving?.member.config.map.cluster ?? this.#init.loader.machine!.map.map.cluster,
      members: this.#members,
      left: serving?.view
        .cluster()
        .members.flatMap(({ id, state }) => (state === 'left' ? [id] : [])),
      folderId: this.folder.id,
      ledger,
      tokens: this.commands.tokens,
      isWaiting: serving === undefined,
      hasStore: store !== undefined,
      // A member that follows no longer only keeps the ledger, and serves that release after its next start.
      isSettled: this.#settledRank === rankOf(ledger) || this.#stopping.signal.aborted,
      stopPhase: serving?.member.stopPhase,
      isReady: serving?.view.self.ready === true,
      knowsCommands: true,
      copyFailure,
      copyDelay,
      trouble: this.#trouble?.rank === rankOf(ledger) ? this.#trouble.why : undefined,
      unsaved: this.copy.unsaved,
      releases: await this.folder.releases(),
      knowsPushCommands: true,
    }
  }

  /** Returns who has begun another push or rollback since that of this token. */
  heartbeat(token: string, isOver: boolean): string | undefined {
    this.commands.onHeartbeat(token, isOver)
    const { history } = this.ledger
    const own = history.findIndex((attempt) => attempt.token === token)
    return own === -1 ? undefined : history[own + 1]?.by
  }

  /** Throws `ARIES_E_PUSH_RUNS` unless the ledger says that this command pushes this release. */
  mustLead({ token, release }: { token: string; release: string }): void {
    const attempt = runningAttempt(this.ledger)
    if (attempt?.token === token && attempt.release === release) return
    throw new AriesError('ARIES_E_PUSH_RUNS', 'a newer push has replaced this push')
  }

  /** Resolves when no deploy runs on the node any more, or after a time. */
  async giveWay(): Promise<void> {
    const code = this.#serving?.code
    // Another deploy may have waited for the running one.
    for (const endMs = performance.now() + GIVE_WAY_MS_MAX; performance.now() < endMs;) {
      if (!code?.().isDeploying) return
      code().giveWay()
      await sleep(POLL_MS)
    }
  }

  /** Resolves with a warning if the machine keeps a damaged copy. */
  fetch(release: string): Promise<string | undefined> {
    return this.#inTurn(async () => {
      if (this.folder.has(release)) return repairRelease(this.#fetching(release))
      await fetchRelease(this.#fetching(release))
      return undefined
    })
  }

  check(token: string, release: string, isRollback: boolean): Promise<Findings> {
    // After what an earlier push has left to do.
    void this.#settle()
    return this.#inTurn(async () => {
      const { findings, map, isBehind } = await this.#init.loader.check({
        ...this.#init,
        local: this.#record.local,
        ledger: this.ledger,
        serving: this.#serving,
        release,
        isRollback,
      })
      this.#checked = { token, release, map, isBehind }
      return findings
    })
  }

  stage(token: string, terms: Terms | undefined): Promise<void> {
    return this.#inTurn(async () => {
      const checked = this.#checked
      if (checked?.token !== token || !this.#refresh)
        refuse('the member has restarted during the push; push again')
      this.#stage ??= { ...checked, terms, before: this.#serving!.member.config }
      await this.#recordUse()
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

  traffic() {
    const counts =
      this.#serving?.traffic?.() ??
      refuse(
        'this member is not a running front, so it cannot report traffic for the trial of a new configuration',
      )
    const { stopPhase } = this.#serving!.member
    return { ...counts, isStaged: this.#stage !== undefined, stopPhase }
  }

  keptFiles(): Promise<string[]> {
    return keptFiles(this.#serving?.member.config.pushedFiles)
  }

  get hasOptedOut(): boolean {
    const { machine } = this.#init.loader
    return machine !== undefined && machine.folder === undefined
  }

  get #members(): readonly Peer[] {
    const members = this.#serving?.view.cluster().members
    if (!members) return this.#init.loader.peers
    return members
      .filter(({ joined, state }) => !joined || state === 'alive' || state === 'suspect')
      .map((member) => {
        const { id, role, state } = member
        const address = adminAddressOf(member)
        return { id, role, address, isAway: state !== 'alive' }
      })
  }

  get #others(): Peer[] {
    return this.#members.filter(({ id }) => id !== this.#init.id)
  }

  #fetching(release: string) {
    const { folder, keys } = this
    return { folder, release, peers: this.#others, keys, record: this.#record }
  }

  /** Changes the ledger for a deploy of the release, if that deploy belongs to a push that lets nodes do so. */
  async #amend(release: string, change: (ledger: Ledger, terms: Terms) => Ledger): Promise<void> {
    const stage = this.#stage?.release === release ? this.#stage : undefined
    if (!stage && ![this.ledger.accepted, this.#record.local.accepted].includes(release))
      refuse('the push of this code has ended')
    const terms = stage?.terms
    if (stage && terms) await this.copy.amend(stage.token, (ledger) => change(ledger, terms))
  }

  async #listAssets(config: Config | undefined): Promise<void> {
    if (this.#init.role === 'front' && config?.push.keepAssetsMs)
      await this.#assets.update(
        this.ledger,
        this.#ledAttempt !== undefined,
        config.push.keepAssetsMs,
      )
  }

  async #loadOther(release: string): Promise<Config> {
    if (!this.folder.has(release)) await fetchRelease(this.#fetching(release))
    return this.#init.loader.other(this.#record.local, release)
  }

  get #store(): StoredLedger | undefined {
    const hasNodes = this.#members.some(({ role }) => role === 'node')
    return this.#serving && hasNodes ? new StoredLedger(this.#serving) : undefined
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopping
    this.#settledRank = -1
    while (!signal.aborted) {
      await this.#settle()
      await sleep(ROUND_MS, undefined, { signal, ref: false }).catch(() => undefined)
      if (!signal.aborted) await this.#learn(1)
    }
  }

  async #learn(peerCount: number): Promise<void> {
    const peers = sample(realWorld.random, this.#others, peerCount)
    // Only the store knows how a push has ended whose command was lost before it told any member.
    const store = runningAttempt(this.ledger) && this.#store
    const ledgers = await Promise.all([
      newerLedger(peers, this.keys, this.ledger),
      store?.read().then(
        ({ ledger }) => ledger,
        () => undefined,
      ),
    ])
    await this.copy.adopt(newest([this.ledger, ...ledgers]))
  }

  /** Brings the member to what the ledger says. */
  #settle(): Promise<void> {
    return this.#inTurn(async () => {
      const { ledger } = this
      await this.#listAssets(this.#serving?.member.config)
      const trouble = this.#trouble
      const mustWait =
        trouble?.rank === rankOf(ledger) && performance.now() - trouble.atMs < RETRY_MS
      if ((mustWait && this.#refresh) || this.hasOptedOut || this.#stopping.signal.aborted) return
      // The command still leads the members to that release: workers before tasks, and tasks before pages.
      if (this.#refresh && this.#ledAttempt?.isFinal) return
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
      await this.#tidy().catch((error: unknown) => {
        this.#init.log.warn(
          { err: error },
          'old releases could not be deleted, and keep using disk space; check the disk and the permissions of `releases.folder`',
        )
      })
    })
  }

  /** The attempt whose command the member hears from. */
  get #ledAttempt() {
    const attempt = runningAttempt(this.ledger)
    return attempt && this.commands.has(attempt.token) ? attempt : undefined
  }

  async #fetchAccepted(ledger: Ledger): Promise<void> {
    const { accepted, map } = ledger
    const { local } = this.#record
    const isCurrent = JSON.stringify({ accepted, map }) === JSON.stringify(local)
    if (isCurrent || this.#spareMapRank === rankOf(ledger)) return
    const fetch = async (release: string | undefined): Promise<void> => {
      if (release && !this.folder.has(release)) await fetchRelease(this.#fetching(release))
    }
    await fetch(accepted)
    try {
      await fetch(map?.release)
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
    const { member, view, code } = this.#serving!
    const { accepted } = ledger
    const stage = this.#stage
    if (stage) {
      if (this.#ledAttempt?.token === stage.token) return false
      code?.().cancel()
    } else if (this.#settledRank === rankOf(ledger)) return true
    while (stage && code?.().isDeploying) await sleep(POLL_MS)
    this.#stage = undefined
    this.#settledRank = -1
    if (stage || !this.#isInForce(accepted, ledger.map)) await this.#apply(accepted, ledger.map)
    if (!code || this.#stopping.signal.aborted) return true
    const { release, hasStranded, isDeploying } = code()
    if (release === member.config.codeRelease && (!hasStranded || isDeploying)) return true
    // The accepted code may be what the next command is about to replace.
    if (this.#ledAttempt || rankOf(this.ledger) !== rankOf(ledger)) return false
    const last = ledger.history.at(-1)
    const isUrgent = last?.isUrgent === true && last.release === accepted
    // The way back from a failed push waits for no response.
    const skipsWait = stage !== undefined || hasStranded
    const order = { id: this.#init.id, generation: 0, skipsWait, ...(isUrgent && { isUrgent }) }
    const { failure } = await view.ask('deploy', order)
    if (failure !== null) refuse(failure)
    this.#init.log.info({ release: accepted }, 'the node runs the accepted release')
    return true
  }

  #isInForce(release: string | undefined, map: Choice['map']): boolean {
    const { config } = this.#serving!.member
    if (config.release !== release) return false
    if (!map || config.map.epoch > map.epoch) return true
    // The same epoch is not enough: after a rollback, the commands of virtual IPs lie in another release.
    return config.mapFile.startsWith(this.folder.pathOf(map.release))
  }

  async #apply(release: string | undefined, map?: Choice['map']): Promise<void> {
    const { member } = this.#serving!
    await this.#refresh!()
    const endMs = performance.now() + APPLY_MS_MAX
    // A member that the cluster file no longer has stops instead.
    while (!this.#isInForce(release, map) && !this.#stopping.signal.aborted) {
      if (member.refusal) refuse(member.refusal)
      if (performance.now() > endMs)
        refuse(
          'the configuration of the release did not take effect in time; see the log of this member',
        )
      await sleep(POLL_MS)
    }
  }

  async #tidy(): Promise<void> {
    await this.#recordUse()
    if (this.#ledAttempt) return
    if (this.folder.hasDraft) await this.folder.discardDraft()
    await this.folder.deleteUnused(this.#record)
    await this.#fetchMigrations()
  }

  /** Otherwise the code that migrated workers need would be lost when the machines are replaced one after another. */
  async #fetchMigrations(): Promise<void> {
    const missing = this.migrations.releases.filter(({ release }) => !this.folder.has(release))
    if (missing.length === 0 || performance.now() - this.#migrationsAskedMs < RETRY_MS) return
    this.#migrationsAskedMs = performance.now()
    // A node that needs such a release reports why it cannot be had.
    for (const { release } of missing)
      await fetchRelease(this.#fetching(release)).catch(() => undefined)
  }

  /** Tells all members of the machine which releases they must not delete. */
  async #recordUse(): Promise<void> {
    const { member, code } = this.#serving!
    const { release, inUse = [], jobFolders = [] } = code?.() ?? {}
    const all = [
      ...inUse,
      ...jobFolders.map((path) => this.folder.releaseAt(path)),
      // Processes that start on demand will need its folder.
      release,
      member.config.release,
      this.#stage?.release,
      // The other members cannot write their records either, and may still run any release that was tried since then.
      ...(this.copy.unsaved ? [...this.#record.inUse, this.ledger.history.at(-1)?.release] : []),
    ].filter((each) => each !== undefined)
    await this.copy.write(() => ({ inUse: [...new Set(all)].sort() }))
  }

  #fail(error: unknown, ledger: Ledger): void {
    const why = toAriesError(error).message
    if (why !== this.#trouble?.why)
      this.#init.log.warn(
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
