/**
 * Keeps one member on the release that the ledger has accepted. A push may stage another release for as long as its
 * command is heard from. Whatever happens to that command, the member then returns to what the ledger says.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { adminAddressOf } from '../../admin/text.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { Logger } from '../../base/log.ts'
import { realWorld, sample } from '../../base/world.ts'
import { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import type { ServingMember } from '../../member/release-follower.ts'
import { type Choice, type Ledger, newest, releasesOf, runningAttempt } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import { type Findings, type MemberState, type Peer, SILENCE_MS_MAX } from '../shared/steps.ts'
import { checkRelease } from './check.ts'
import type { MemberRecord, ReleaseFolder } from './folder.ts'
import {
  activeMap,
  loadRelease,
  type Machine,
  type MachineSource,
  type MapSource,
  readMachine,
  staged,
  withRunningCode,
} from './machine.ts'
import { fetchRelease, newerLedger, peersIn, StoredLedger } from './peers.ts'

const ROUND_MS = 3_000
/** Each attempt may start processes or fetch files. */
const RETRY_MS = 20_000
const POLL_MS = 20
const APPLY_MS_MAX = 60_000
const PEERS_ASKED_MAX = 16
const TOKENS_MAX = 100

interface FollowerInit {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly source: MachineSource
  readonly folder: ReleaseFolder
  readonly record: MemberRecord
  readonly log: Logger
}

interface Stage {
  readonly token: string
  readonly release: string
  readonly map: MapSource
  readonly before: Config
}

export class Follower {
  readonly folder: ReleaseFolder
  readonly #init: FollowerInit
  #record: MemberRecord
  /** As last read. */
  #machine: Machine | undefined
  #peersOfFile: readonly Peer[] = []
  #serving: ServingMember | undefined
  /** Loads and applies the configuration. Undefined: the member has not started. */
  #refresh: (() => Promise<void>) | undefined
  /** When the command of each token was last heard. */
  readonly #heardMs = new Map<string, number>()
  #checked: Omit<Stage, 'before'> | undefined
  #stage: Stage | undefined
  /** Changes of what the member runs, one at a time. */
  #changes: Promise<unknown> = Promise.resolve()
  #writes: Promise<unknown> = Promise.resolve()
  #settledVersion = -1
  #trouble: { readonly why: string; readonly version: number; readonly atMs: number } | undefined
  readonly #stopping = new AbortController()

  constructor(init: FollowerInit) {
    this.#init = init
    this.folder = init.folder
    this.#record = init.record
  }

  get note(): string | undefined {
    if (this.#trouble)
      return `this member does not serve the accepted release: ${this.#trouble.why}`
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
    return this.#serving?.member.keyRing.keys ?? this.#machine?.keys.keys ?? []
  }

  /** Reads the configuration that the member should have now. */
  readonly load = async (): Promise<Config> => {
    const { source, folder } = this.#init
    const machine = await this.readMachine()
    const stage = this.#stage
    const { local } = this.#record
    const release = stage?.release ?? local.accepted
    if (release === undefined || machine.folder === undefined)
      return loadConfig(source.file, source)
    const map = stage?.map ?? (await activeMap(machine, folder, local))
    const loaded = await loadRelease(machine, folder, { release, map })
    const config = await withRunningCode(loaded, folder, this.#serving?.code?.())
    return stage ? staged(config, stage.before) : config
  }

  async readMachine(): Promise<Machine> {
    const machine = await readMachine(this.#init.source)
    this.#peersOfFile = peersIn((await activeMap(machine, this.folder, this.#record.local)).map)
    this.#machine = machine
    return machine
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
    if (asksStore && store) await this.adopt(newest([(await store.read()).ledger]))
    const { ledger } = this
    const serving = this.#serving
    return {
      id: this.#init.id,
      cluster: serving?.member.config.map.cluster ?? this.#machine!.map.map.cluster,
      members: this.#members,
      folderId: this.folder.id,
      ledger,
      tokens: [...this.#heardMs.keys()].filter((token) => this.isHeard(token)),
      isWaiting: serving === undefined,
      hasStore: store !== undefined,
      isSettled: this.#settledVersion === ledger.version,
      isReady: serving?.view.self.ready === true,
      trouble: this.#trouble?.version === ledger.version ? this.#trouble.why : undefined,
    }
  }

  heartbeat(token: string, isOver: boolean): void {
    for (const each of this.#heardMs.keys()) if (!this.isHeard(each)) this.#heardMs.delete(each)
    if (isOver) this.#heardMs.delete(token)
    else if (this.#heardMs.has(token) || this.#heardMs.size < TOKENS_MAX)
      this.#heardMs.set(token, performance.now())
  }

  /** Makes `ledger` the next version, unless another one is. A command may repeat the call. */
  async decide(ledger: Ledger): Promise<boolean> {
    const store = this.#store
    const isSame = (other: Ledger): boolean => JSON.stringify(other) === JSON.stringify(ledger)
    if (store) {
      const { ledger: stored, text } = await store.read()
      // The store lacks the first push, and a restored backup lacks the last ones.
      const current = newest([this.ledger, stored])
      const follows = current.version + 1 === ledger.version
      if (!isSame(current) && !(follows && (await store.replace(text, ledger)))) return false
      await this.adopt(ledger).catch(() => undefined)
      return true
    }
    await this.#write(({ ledger: own }) => (own.version + 1 === ledger.version ? { ledger } : {}))
    void this.#settle()
    return isSame(this.ledger)
  }

  async adopt(ledger: Ledger): Promise<void> {
    if (newest([this.ledger, ledger]).version === this.ledger.version) return
    await this.#write(({ ledger: own }) => ({ ledger: newest([own, ledger]) }))
    void this.#settle()
  }

  /** Throws `ARIES_E_PUSH_RUNS` unless the ledger says that this command pushes this release. */
  mustLead({ token, release }: { token: string; release: string }): void {
    const attempt = runningAttempt(this.ledger)
    if (attempt?.token === token && attempt.release === release) return
    throw new AriesError('ARIES_E_PUSH_RUNS', 'a newer push has replaced this push')
  }

  fetch(release: string): Promise<void> {
    return this.#inTurn(() => fetchRelease(this.folder, release, this.#others, this.keys))
  }

  check(token: string, release: string, isRollback: boolean): Promise<Findings> {
    // After what an earlier push has left to do.
    void this.#settle()
    return this.#inTurn(async () => {
      const { findings, map } = await checkRelease({
        ...this.#init,
        machine: await this.readMachine(),
        local: this.#record.local,
        ledger: this.ledger,
        serving: this.#serving,
        release,
        isRollback,
      })
      this.#checked = { token, release, map }
      return findings
    })
  }

  stage(token: string): Promise<void> {
    return this.#inTurn(async () => {
      const checked = this.#checked
      if (checked?.token !== token || !this.#refresh)
        refuse('the member has restarted during the push; push again')
      this.#stage ??= { ...checked, before: this.#serving!.member.config }
      await this.#apply(checked.release)
    })
  }

  unstage(): Promise<void> {
    return this.#inTurn(() => {
      this.#stage = undefined
      return this.#apply(this.#record.local.accepted)
    })
  }

  traffic() {
    const counts =
      this.#serving?.traffic?.() ??
      refuse(
        'this member is not a running front, so it cannot report traffic for the trial of a new configuration',
      )
    return { ...counts, isStaged: this.#stage !== undefined }
  }

  get hasOptedOut(): boolean {
    return this.#machine !== undefined && this.#machine.folder === undefined
  }

  get #members(): readonly Peer[] {
    const members = this.#serving?.view.cluster().members
    if (!members) return this.#peersOfFile
    return members
      .filter(({ joined, state }) => !joined || state === 'alive' || state === 'suspect')
      .map((member) => {
        const { id, role, state } = member
        return { id, role, address: adminAddressOf(member), isAway: state !== 'alive' }
      })
  }

  get #others(): Peer[] {
    return this.#members.filter(({ id }) => id !== this.#init.id)
  }

  get #store(): StoredLedger | undefined {
    const hasNodes = this.#members.some(({ role }) => role === 'node')
    return this.#serving && hasNodes ? new StoredLedger(this.#serving) : undefined
  }

  isHeard(token: string): boolean {
    return performance.now() - (this.#heardMs.get(token) ?? -Infinity) < SILENCE_MS_MAX
  }

  async #follow(): Promise<void> {
    const { signal } = this.#stopping
    this.#settledVersion = -1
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
      newerLedger(peers, this.keys, this.ledger.version),
      store?.read().then(
        ({ ledger }) => ledger,
        () => undefined,
      ),
    ])
    await this.adopt(newest([this.ledger, ...ledgers])).catch((error: unknown) =>
      this.#fail(error, this.ledger),
    )
  }

  /** Brings the member to what the ledger says. */
  #settle(): Promise<void> {
    return this.#inTurn(async () => {
      const { ledger } = this
      const trouble = this.#trouble
      const mustWait =
        trouble?.version === ledger.version && performance.now() - trouble.atMs < RETRY_MS
      if ((mustWait && this.#refresh) || this.hasOptedOut || this.#stopping.signal.aborted) return
      try {
        await this.#fetchAccepted(ledger).catch(async (error: unknown) => {
          // A release that was not accepted must not stay because the accepted one cannot be had.
          const { accepted, map } = this.#record.local
          if (this.#stage && this.#stage.release !== ledger.accepted)
            await this.#serveAccepted({ ...ledger, accepted, map })
          throw error
        })
        if (ledger.accepted) await this.folder.setCurrent(ledger.accepted)
        if (this.#refresh) await this.#serveAccepted(ledger)
        this.#trouble = undefined
        if (this.#refresh || ledger.accepted === undefined) this.#settledVersion = ledger.version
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

  async #fetchAccepted({ accepted, map }: Ledger): Promise<void> {
    const local = { accepted, map }
    if (JSON.stringify(local) === JSON.stringify(this.#record.local)) return
    for (const release of releasesOf(local)) {
      if (!this.folder.has(release))
        await fetchRelease(this.folder, release, this.#others, this.keys)
    }
    await this.#write(() => ({ local }))
  }

  async #serveAccepted(ledger: Ledger): Promise<void> {
    const { member, view, code } = this.#serving!
    const { accepted } = ledger
    const stage = this.#stage
    if (stage) {
      if (runningAttempt(ledger)?.token === stage.token && this.isHeard(stage.token)) return
      if (stage.release !== accepted && code?.().isDeploying) await view.ask('canceltrial', {})
    } else if (this.#settledVersion === ledger.version) return
    while (stage && code?.().isDeploying) await sleep(POLL_MS)
    this.#stage = undefined
    this.#settledVersion = -1
    if (stage || !this.#isInForce(accepted, ledger.map)) await this.#apply(accepted, ledger.map)
    if (!code || code().release === member.config.codeRelease) return
    if (this.#stopping.signal.aborted) return
    const { failure } = await view.ask('deploy', { id: this.#init.id, generation: 0 })
    if (failure !== null) refuse(failure)
    this.#init.log.info({ release: accepted }, 'the node runs the accepted release')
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
    const { member, code } = this.#serving!
    const { inUse = [], hasJobs = false } = code?.() ?? {}
    const { release } = member.config
    // A job runs from the release that was accepted at its start.
    const all = [...inUse, ...(release ? [release] : []), ...(hasJobs ? this.#record.inUse : [])]
    await this.#write(() => ({ inUse: [...new Set(all)].sort() }))
    const attempt = runningAttempt(this.ledger)
    if (attempt && this.isHeard(attempt.token)) return
    if (this.folder.hasDraft) await this.folder.discardDraft()
    await this.folder.deleteUnused()
  }

  #fail(error: unknown, { version }: Ledger): void {
    const why = toAriesError(error).message
    if (why !== this.#trouble?.why)
      this.#init.log.warn(
        `this member cannot serve the release that the cluster has accepted: ${why}`,
      )
    this.#trouble = { why, version, atMs: performance.now() }
  }

  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#changes.then(change)
    this.#changes = done.catch(() => undefined)
    return done
  }

  /** The record changes only when the disk has it. */
  #write(change: (record: MemberRecord) => Partial<MemberRecord>): Promise<void> {
    const done = this.#writes.then(async () => {
      const record = { ...this.#record, ...change(this.#record) }
      if (JSON.stringify(record) === JSON.stringify(this.#record)) return
      await this.folder.write(record)
      this.#record = record
    })
    this.#writes = done.catch(() => undefined)
    return done
  }
}
