/** Asks the other members and the store for the ledger, and for the releases that this machine lacks. */
import { adminAddressOf } from '../../admin/text.ts'
import { realWorld, sample } from '../../base/world.ts'
import type { Config } from '../../config/schema.ts'
import type { ServingMember } from '../../member/release-follower.ts'
import { newest, runningAttempt } from '../shared/ledger.ts'
import type { Peer } from '../shared/steps.ts'
import type { MemberRecord, ReleaseFolder } from './folder.ts'
import { LedgerCopy } from './ledger-copy.ts'
import type { Loader } from './loader.ts'
import { fetchRelease, newerLedger, repairRelease, StoredLedger } from './peers.ts'
import { MemberVariables } from './variables.ts'

const PEERS_ASKED_MAX = 16

export interface SourcesInit {
  readonly id: string
  readonly loader: Loader
  readonly folder: ReleaseFolder
  readonly record: MemberRecord
}

export class Sources {
  readonly copy: LedgerCopy
  readonly variables = new MemberVariables(this)
  /** Undefined: the member does not run yet. */
  serving: ServingMember | undefined
  readonly #init: SourcesInit

  constructor(init: SourcesInit, onChange: () => void) {
    this.#init = init
    this.copy = new LedgerCopy({
      ...init,
      store: () => this.store,
      askPeers: async () => {
        const alive = this.#others.filter(({ isAway }) => !isAway).slice(0, PEERS_ASKED_MAX)
        await this.copy.adopt(await newerLedger(alive, this.keys, this.copy.ledger))
      },
      onChange,
    })
  }

  get keys(): readonly string[] {
    return this.serving?.member.keyRing.keys ?? this.#init.loader.machine?.keys.keys ?? []
  }

  get members(): readonly Peer[] {
    const members = this.serving?.view.cluster().members
    if (!members) return this.#init.loader.peers
    return members
      .filter(({ joined, state }) => !joined || state === 'alive' || state === 'suspect')
      .map((member) => {
        const { id, role, state } = member
        const address = adminAddressOf(member)
        return { id, role, address, isAway: state !== 'alive' }
      })
  }

  /** Whether this member does what only one has to do. */
  get isFirst(): boolean {
    return this.#others.every(({ id, isAway }) => isAway || id > this.#init.id)
  }

  get #others(): Peer[] {
    return this.members.filter(({ id }) => id !== this.#init.id)
  }

  #fetching(release: string) {
    const { folder } = this.#init
    return { folder, release, peers: this.#others, keys: this.keys, record: this.copy.record }
  }

  /** Does nothing if the machine has the release. */
  async fetch(release: string | undefined): Promise<void> {
    if (release && !this.#init.folder.has(release)) await fetchRelease(this.#fetching(release))
  }

  repair(release: string): Promise<string | undefined> {
    return repairRelease(this.#fetching(release))
  }

  async load(release: string): Promise<Config> {
    await this.fetch(release)
    return this.#init.loader.other(this.copy.record.local, release, this.variables.accepted)
  }

  get store(): StoredLedger | undefined {
    const hasNodes = this.members.some(({ role }) => role === 'node')
    return this.serving && hasNodes ? new StoredLedger(this.serving) : undefined
  }

  async learn(peerCount = PEERS_ASKED_MAX): Promise<void> {
    const peers = sample(realWorld.random, this.#others, peerCount)
    // Only the store knows how a push has ended whose command was lost before it told any member.
    const store = runningAttempt(this.copy.ledger) && this.store
    const ledgers = await Promise.all([
      newerLedger(peers, this.keys, this.copy.ledger),
      store?.read().then(
        ({ ledger }) => ledger,
        () => undefined,
      ),
    ])
    await this.copy.adopt(newest([this.copy.ledger, ...ledgers]))
  }
}
