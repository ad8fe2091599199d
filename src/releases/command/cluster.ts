/** The members of a cluster as a command reaches them, and the ledger that they share. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { type Attempt, begun, type Ledger, newest, runningAttempt } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import { type MemberState, type Peer, SILENCE_MS_MAX, StepClient } from '../shared/steps.ts'

const HEARTBEAT_MS = 2_000
const STATE_MS = 10_000
const DECIDE_TRIES = 3

export interface Reached extends Peer {
  readonly client: StepClient
  /** At the beginning of the command. */
  readonly state: MemberState
}

interface Unreached extends Peer {
  readonly error: AriesError
}

export class Cluster {
  readonly name: string
  /** Fronts first. */
  readonly members: readonly Reached[]
  readonly unreached: readonly Unreached[]
  readonly token: string = randomUUID()
  ledger: Ledger
  #heartbeat: NodeJS.Timeout | undefined
  /** Rejects when a member has been silent for so long that it gives the push up. */
  readonly #lost = new Map<Reached, PromiseWithResolvers<never>>()

  private constructor(name: string, members: readonly Reached[], unreached: readonly Unreached[]) {
    this.name = name
    this.members = members
    this.unreached = unreached
    this.ledger = newest(members.map(({ state }) => state.ledger))
  }

  static async connect(admin: string, keys: readonly string[]): Promise<Cluster> {
    if (keys.length === 0) {
      const how = 'set ARIES_CLUSTER_KEY, or run the command as a user who can read the key'
      throw new AriesError('ARIES_E_UNAUTHORIZED', `releases need the key of the cluster: ${how}`)
    }
    const known = new Map<string, Peer>()
    const members: Reached[] = []
    const unreached: Unreached[] = []
    const reach = async (peer: Peer): Promise<void> => {
      const client = new StepClient(peer, keys, peer.isAway ? 'brief' : 'usual')
      try {
        members.push({ ...peer, client, state: await client.call('state', {}, STATE_MS) })
      } catch (error) {
        client.close()
        unreached.push({ ...peer, error: toAriesError(error) })
      }
    }
    const reachAll = (peers: readonly Peer[]): Promise<unknown> => {
      const fresh = peers.filter(({ id }) => !known.has(id))
      for (const peer of fresh) known.set(peer.id, peer)
      return Promise.all(fresh.map(reach))
    }
    const entry = new StepClient({ address: admin }, keys)
    const first = await entry
      .call('state', {}, STATE_MS)
      .catch((error: AriesError) => {
        throw error.code === 'ARIES_E_RELEASE_REFUSED' ? named(admin, error) : error
      })
      .finally(() => entry.close())
    // The address that has worked may be that of a tunnel.
    await reachAll(
      first.members.map((peer) => (peer.id === first.id ? { ...peer, address: admin } : peer)),
    )
    // Only a member that runs knows of those that have joined, and which are away.
    const running = members.find(({ state }) => !state.isWaiting)?.state.members ?? []
    if (first.isWaiting) await reachAll(running)
    const isAway = (peer: Peer): boolean =>
      first.isWaiting && running.length > 0
        ? (running.find(({ id }) => id === peer.id)?.isAway ?? true)
        : peer.isAway
    members.sort((a, b) => a.role.localeCompare(b.role) || (a.id < b.id ? -1 : 1))
    return new Cluster(
      first.cluster,
      members,
      unreached.map((peer) => ({ ...peer, isAway: isAway(peer) })),
    )
  }

  get #withStore(): Reached[] {
    return this.members.filter(({ state }) => state.hasStore)
  }

  /** Throws unless all members take part that a change needs. */
  mustBeComplete(): void {
    const hasStore = this.#withStore.length > 0
    const needed = this.unreached.filter(
      ({ isAway, error }) => !(hasStore && isAway && error.code === 'ARIES_E_ADMIN_UNREACHABLE'),
    )
    if (needed.length === 0) return
    const lines = needed.map(({ id, error }) => `  ${id}: ${error.message}`)
    const rule = hasStore
      ? 'every member that is alive'
      : 'every member, because no store is in use'
    refuse(
      [`the members below are not available, and a push or rollback needs ${rule}`, ...lines].join(
        '\n',
      ),
    )
  }

  /** Throws if a machine has brought the releases of another cluster. Only the operator knows which are the right ones. */
  mustHaveOneOrigin(): void {
    const known = this.members.filter(({ state }) => state.ledger.origin !== undefined)
    const groups = [...Map.groupBy(known, ({ state }) => state.ledger.origin).values()]
    if (groups.length < 2) return
    const names = groups.map((group) => group.map(({ id }) => id).join(', ')).join('; ')
    const todo =
      'stop the members that came from the other cluster, delete `releases/` in their `releases.folder`, and start them'
    refuse(`the members have the releases of different clusters (${names}); ${todo}`)
  }

  async readLedger(): Promise<void> {
    const [member] = this.#withStore
    const stored = member && (await member.client.call('state', { asksStore: true })).ledger
    this.ledger = newest([this.ledger, stored])
  }

  /** Whether a member still hears from the command that made the attempt. */
  async isAlive({ token }: Attempt): Promise<boolean> {
    const states = await this.each(this.members, ({ client }) => client.call('state', {}))
    return states.some(({ tokens }) => tokens.includes(token))
  }

  /** Enters the attempt into the ledger. Throws `ARIES_E_PUSH_RUNS`. */
  async begin(attempt: Omit<Attempt, 'outcome' | 'token'>): Promise<void> {
    const { token } = this
    const other = runningAttempt(this.ledger)
    if (other && (await this.isAlive(other))) {
      throw new AriesError(
        'ARIES_E_PUSH_RUNS',
        `${other.by} is still running a ${other.kind} of the release ${other.release}`,
      )
    }
    // Before the entry, so that no other command takes it for that of a dead one.
    await this.each(this.members, ({ client }) => client.call('heartbeat', { token }))
    this.#keepBeating()
    await this.spread(this.members)
    await this.decide(begun(this.ledger, { ...attempt, token }))
  }

  /** The compare-and-set. Throws `ARIES_E_PUSH_RUNS` if another command was faster. */
  async decide(ledger: Ledger): Promise<void> {
    const deciders = this.#withStore.length > 0 ? this.#withStore : this.members.slice(0, 1)
    for (let tries = 1; ; tries++) {
      const { id, client } = deciders[(tries - 1) % deciders.length]!
      const result = await client.call('decide', { ledger }).catch((error: unknown) => {
        if (tries === DECIDE_TRIES) throw named(id, toAriesError(error))
      })
      if (result?.isWritten) break
      if (result)
        throw new AriesError('ARIES_E_PUSH_RUNS', 'another push or rollback has begun meanwhile')
      await sleep(HEARTBEAT_MS / 2)
    }
    this.ledger = ledger
  }

  async spread(members: readonly Reached[]): Promise<void> {
    await this.each(members, ({ client }) => client.call('adopt', { ledger: this.ledger }))
  }

  /** Asks the members at the same time, and waits for all. The error names each member that has failed. */
  async each<T>(members: readonly Reached[], ask: (member: Reached) => Promise<T>): Promise<T[]> {
    const results = await Promise.allSettled(
      members.map((member) => {
        const lost = this.#lost.get(member)?.promise
        return lost ? Promise.race([ask(member), lost]) : ask(member)
      }),
    )
    const failures = results.flatMap((result, i) =>
      result.status === 'rejected'
        ? [{ id: members[i]!.id, error: toAriesError(result.reason) }]
        : [],
    )
    if (failures.length === 0)
      return results.map((result) => (result as PromiseFulfilledResult<T>).value)
    const lines = Array.from(
      Map.groupBy(failures, ({ error }) => error.message),
      ([message, group]) => `${group.map(({ id }) => id).join(', ')}: ${message}`,
    )
    throw new AriesError(failures[0]!.error.code, lines.join('\n'))
  }

  async close(): Promise<void> {
    clearInterval(this.#heartbeat)
    const last = { token: this.token, isOver: true }
    const told = this.#heartbeat ? this.members : []
    await Promise.allSettled(told.map(({ client }) => client.call('heartbeat', last, HEARTBEAT_MS)))
    for (const { client } of this.members) client.close()
  }

  #keepBeating(): void {
    const heardMs = new Map(this.members.map((member) => [member, performance.now()]))
    for (const member of this.members) {
      const lost = Promise.withResolvers<never>()
      lost.promise.catch(() => undefined)
      this.#lost.set(member, lost)
    }
    this.#heartbeat = setInterval(() => {
      for (const member of this.members) {
        member.client.call('heartbeat', { token: this.token }, SILENCE_MS_MAX).then(
          () => heardMs.set(member, performance.now()),
          (error: unknown) => {
            if (performance.now() - heardMs.get(member)! > SILENCE_MS_MAX)
              this.#lost.get(member)!.reject(error)
          },
        )
      }
    }, HEARTBEAT_MS)
  }
}

function named(member: string, { code, message }: AriesError): AriesError {
  return new AriesError(code, `${member}: ${message}`)
}
