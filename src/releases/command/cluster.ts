/** The members of a cluster as a command reaches them, and the ledger that they share. */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { kindText } from '../../admin/release-rows.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { type Attempt, begun, type Ledger, newest, runningAttempt } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import { SILENCE_MS_MAX } from '../shared/steps.ts'
import { type Edits, edited } from '../shared/variables.ts'
import { type Found, findMembers, named, type Reached, type Unreached } from './reach.ts'

export type { Reached }

const HEARTBEAT_MS = 2_000
const DECIDE_TRIES = 3
/** Nodes write the ledger twice for a push that migrates states. */
const UPDATE_TRIES = 4
/** With `--force`, a member may take this much longer than the quickest of its role, or twice as long. */
const STRAGGLER_MS = 10_000
/** With `--force`, the next member is asked for the store after this time. */
const DECIDER_MS = 4_000
const POLL_MS = 100

export interface Command {
  readonly kind: Attempt['kind'] | 'env'
  readonly isForced: boolean
}

export interface LeftBehind {
  readonly id: string
  readonly why: string
}

interface Failure {
  readonly member: Reached
  readonly error: AriesError
}

export class Cluster {
  readonly name: string
  /** Those that take part. Fronts first. */
  members: readonly Reached[]
  /** They fetch the release when they are back. */
  readonly away: string[] = []
  readonly leftBehind: LeftBehind[] = []
  readonly token: string = randomUUID()
  ledger: Ledger
  #pauseMs = 0
  #beatMs: number | undefined
  /** With those that are left behind. */
  readonly #reached: readonly Reached[]
  readonly #unreached: readonly Unreached[]
  readonly #command: Command | undefined
  #heartbeat: NodeJS.Timeout | undefined
  /** Rejects when a member has been silent for so long that it gives the push up. */
  readonly #lost = new Map<Reached, PromiseWithResolvers<never>>()
  readonly #failedDeciders = new Set<Reached>()
  readonly #replaced = Promise.withResolvers<never>()

  private constructor({ name, members, unreached }: Found, command: Command | undefined) {
    this.name = name
    this.members = members
    this.#reached = members
    this.#unreached = unreached
    this.#command = command
    this.ledger = newest(members.map(({ state }) => state.ledger))
    this.#replaced.promise.catch(() => undefined)
  }

  /** `command`: absent if nothing will be changed. */
  static async connect(
    admin: string,
    keys: readonly string[],
    command?: Command,
  ): Promise<Cluster> {
    const patience = command?.isForced ? 'ask-briefly' : 'ask-again'
    return new Cluster(await findMembers(admin, keys, command ? patience : 'ask-once'), command)
  }

  /** The longest time in which the command has sent no heartbeat. After a sleep, the next one may not be due yet. */
  get pauseMs(): number {
    return Math.max(this.#pauseMs, Date.now() - (this.#beatMs ?? Date.now()))
  }

  get isForced(): boolean {
    return this.#command?.isForced === true
  }

  /** The entry of this command in the ledger. */
  get attempt(): Attempt | undefined {
    return this.ledger.history.findLast(({ token }) => token === this.token)
  }

  /** Rejects when another command has taken over. */
  get replaced(): Promise<never> {
    return this.#replaced.promise
  }

  /** Those that have failed come last. */
  get #withStore(): Reached[] {
    const rank = (member: Reached): number => Number(this.#failedDeciders.has(member))
    return this.members.filter(({ state }) => state.hasStore).sort((a, b) => rank(a) - rank(b))
  }

  get forced(): string {
    const { kind } = this.#command!
    return `\`aries ${kind === 'env' ? 'env …' : kind} --force\``
  }

  /** Throws unless all members take part that a change needs. */
  mustBeComplete(): void {
    const hasStore = this.#withStore.length > 0
    const isAway = ({ isAway: away, error }: Unreached): boolean =>
      hasStore && away && error.code === 'ARIES_E_ADMIN_UNREACHABLE'
    if (hasStore) this.#leaveOutFinishing()
    this.away.push(...this.#unreached.filter(isAway).map(({ id }) => id))
    const needed = this.#unreached.filter((peer) => !isAway(peer))
    if (needed.length === 0) return
    if (hasStore && this.isForced) {
      this.leftBehind.push(...needed.map(({ id, error }) => ({ id, why: error.message })))
      return
    }
    const ids = needed.map(({ id }) => id).join(', ')
    const [rule, todo] = hasStore
      ? ['every member that is alive', `${this.forced} goes on without ${ids}`]
      : [
          'every member, because no store is in use',
          `start ${ids}, or remove what is gone for good from the cluster file on each remaining machine, raise \`epoch\`, and run \`aries ${this.#command!.kind}\` again`,
        ]
    refuse(
      [
        `the members below are not available, and a push or rollback needs ${rule}`,
        ...needed.map(({ id, error }) => `  ${id}: ${error.message}`),
        todo,
      ].join('\n'),
    )
  }

  /** A stopping member that gets no new work takes part only if no other member of its role can judge the release. */
  #leaveOutFinishing(): void {
    const staying = this.members.filter(({ state }) => state.stopPhase !== 'finishing')
    const isSpare = (member: Reached): boolean =>
      !staying.includes(member) &&
      staying.some(({ role, state }) => role === member.role && state.hasStore)
    this.away.push(...this.members.filter(isSpare).map(({ id }) => id))
    this.members = this.members.filter((member) => !isSpare(member))
  }

  /** Whether the member stops or has stopped in order. It may have begun to stop during this command. */
  async isStopping(member: Reached): Promise<boolean> {
    if (member.state.stopPhase) return true
    const asked = this.members.map(async (each) => {
      const { stopPhase, left = [] } = await each.client.call('state', {}, HEARTBEAT_MS)
      return each === member ? stopPhase !== undefined : left.includes(member.id)
    })
    return (await Promise.all(asked.map((answer) => answer.catch(() => false)))).includes(true)
  }

  /** Goes on without a node that has left a run of the code. It counts as away if it stops. `why`: `--force` has left it behind. */
  async dropNode(node: Reached, why?: string): Promise<void> {
    const others = this.members.filter((each) => each !== node)
    if (!others.some(({ state }) => state.hasStore)) return
    if (await this.isStopping(node)) this.away.push(node.id)
    else if (why !== undefined) this.leftBehind.push({ id: node.id, why })
    else return
    this.members = others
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

  /** Takes the ledger of the store, or without a store that of the first member. */
  async readLedger(): Promise<void> {
    const { ledger } = await this.#atDecider(({ client }, timeoutMs) =>
      client.call('state', { asksStore: true }, timeoutMs),
    )
    this.ledger = newest([this.ledger, ledger])
  }

  /** Whether a member still hears from the command that made the attempt. */
  async isAlive({ token }: Attempt): Promise<boolean> {
    const states = await Promise.allSettled(
      this.members.map(({ client }) => client.call('state', {}, HEARTBEAT_MS * 2)),
    )
    return states.some((each) => each.status === 'fulfilled' && each.value.tokens.includes(token))
  }

  /** Enters the attempt into the ledger, and returns the attempt that it has taken over from. Throws `ARIES_E_PUSH_RUNS`. */
  async begin(
    attempt: Omit<Attempt, 'outcome' | 'token'>,
    edits?: Edits,
  ): Promise<Attempt | undefined> {
    const { token } = this
    const running = runningAttempt(this.ledger)
    const other = running && (await this.isAlive(running)) ? running : undefined
    if (other && !this.isForced) {
      throw new AriesError(
        'ARIES_E_PUSH_RUNS',
        `${other.by} is still running a ${kindText(other)} of the release ${other.release}; ${this.forced} takes over`,
      )
    }
    // Before the entry, so that no other command takes it for that of a dead one.
    await this.some(this.members, ({ client }) => client.call('heartbeat', { token }))
    this.#keepBeating()
    await this.spread()
    // The nodes may have written the ledger for the other attempt since it was read.
    await this.#update(running?.token, (ledger) =>
      begun(ledger, { ...attempt, token }, edits && edited(ledger, edits)),
    )
    return other
  }

  /** Tells the members of the attempt. `other`: see `begin`. Its command must not deploy beside this one. */
  async announce(other: Attempt | undefined): Promise<void> {
    await this.spread()
    const endMs = performance.now() + 1.5 * HEARTBEAT_MS
    while (other && performance.now() < endMs && (await this.isAlive(other))) await sleep(POLL_MS)
  }

  /** Changes the ledger for this command's attempt. Throws `ARIES_E_PUSH_RUNS` if another command has taken over. */
  async update(change: (ledger: Ledger) => Ledger): Promise<void> {
    if (runningAttempt(this.ledger)?.token !== this.token) throw this.#overtaken()
    await this.#update(this.token, change)
  }

  /** Changes the ledger outside an attempt, unless another command has begun. */
  async amend(change: (ledger: Ledger) => Ledger): Promise<void> {
    await this.#update(undefined, change)
    await this.spread()
  }

  /** The compare-and-set. It is repeated as long as the attempt with this token is the running one. */
  async #update(token: string | undefined, change: (ledger: Ledger) => Ledger): Promise<void> {
    for (let tries = 1; ; tries++) {
      const ledger = change(this.ledger)
      if (ledger === this.ledger || (await this.#decide(ledger))) {
        this.ledger = ledger
        return
      }
      await this.readLedger()
      const isSame = token !== undefined && runningAttempt(this.ledger)?.token === token
      if (!isSame || tries === UPDATE_TRIES) throw this.#overtaken()
    }
  }

  #overtaken(): AriesError {
    const words = `another push or rollback has begun meanwhile; ${this.forced} takes over`
    return new AriesError('ARIES_E_PUSH_RUNS', words)
  }

  async #decide(ledger: Ledger): Promise<boolean> {
    const asksStore = this.#withStore.length > 0
    const ask = async ({ client }: Reached, timeoutMs?: number): Promise<boolean> =>
      (await client.call('decide', { ledger, asksStore }, timeoutMs)).isWritten
    if (asksStore) return this.#atDecider(ask)
    if (!(await this.#atDecider(ask))) return false
    // With a full disk, the first member forgets its decision in a restart. The others would still refuse a second one.
    const others = this.#reached.slice(1).map((member) => ask(member).catch(() => true))
    return (await Promise.all(others)).every(Boolean)
  }

  /** Asks a member that reaches the store, or without a store the first member. */
  async #atDecider<T>(ask: (member: Reached, timeoutMs?: number) => Promise<T>): Promise<T> {
    const deciders = this.#withStore.length > 0 ? this.#withStore : this.#reached.slice(0, 1)
    for (let tries = 1; ; tries++) {
      const member = deciders[(tries - 1) % deciders.length]!
      try {
        const hasOther = this.isForced && tries < Math.min(deciders.length, DECIDE_TRIES)
        return await ask(member, hasOther ? DECIDER_MS : undefined)
      } catch (error) {
        this.#failedDeciders.add(member)
        if (tries === DECIDE_TRIES) throw named(member.id, toAriesError(error))
      }
      await sleep(HEARTBEAT_MS / 2)
    }
  }

  async spread(): Promise<void> {
    await this.some(this.members, ({ client }) => client.call('adopt', { ledger: this.ledger }))
  }

  /** Those that do not get the ledger now learn it from their peers. */
  async tellLeftBehind(): Promise<void> {
    const { ledger } = this
    const left = this.#reached.filter((member) => !this.members.includes(member))
    await Promise.allSettled(
      left.map(({ client }) => client.call('adopt', { ledger }, HEARTBEAT_MS)),
    )
  }

  /** Asks the members at the same time, and waits for all. The error names each member that has failed. */
  async each<T>(members: readonly Reached[], ask: (member: Reached) => Promise<T>): Promise<T[]> {
    const { answers, failures } = await this.#ask(members, ask)
    if (failures.length > 0) throw errorOf(failures)
    return members.map((member) => answers.get(member)!)
  }

  /**
   * Like `each`, but with `--force` the members that fail or take far longer than the others are left behind. A
   * stopping member that fails counts as away.
   * `judges`: the step judges the release, so the objection of all members of a role counts.
   */
  async some<T>(
    members: readonly Reached[],
    ask: (member: Reached) => Promise<T>,
    { judges = false } = {},
  ): Promise<Map<Reached, T>> {
    const { answers, failures } = await this.#ask(
      members,
      this.isForced ? withoutStragglers(ask) : ask,
    )
    if (failures.length === 0) return answers
    const others = this.members.filter((each) => !failures.some(({ member }) => member === each))
    const hasStore = others.some(({ state }) => state.hasStore)
    const mayStay = ({ member, error }: Failure): boolean => {
      if (error.code === 'ARIES_E_PUSH_RUNS') return false
      if (error.code === 'ARIES_E_ADMIN_UNREACHABLE') return hasStore
      if (member.state.hasStore && !hasStore) return false
      return others.some(({ role }) => !judges || role === member.role)
    }
    if (!failures.every(mayStay)) throw errorOf(failures)
    const stops = await Promise.all(
      failures.map(async ({ member }) => hasStore && this.isStopping(member)),
    )
    const failed = failures.filter((_, i) => !stops[i])
    const ids = failed.map(({ member }) => member.id).join(', ')
    if (failed.length > 0 && !this.isForced)
      throw errorOf(failed, `; ${this.forced} goes on without ${ids}`)
    this.members = others
    this.away.push(...failures.filter((_, i) => stops[i]).map(({ member }) => member.id))
    this.leftBehind.push(
      ...failed.map(({ member, error }) => ({ id: member.id, why: error.message })),
    )
    return answers
  }

  async #ask<T>(members: readonly Reached[], ask: (member: Reached) => Promise<T>) {
    const results = await Promise.allSettled(
      members.map((member) => {
        const lost = this.#lost.get(member)?.promise
        return lost ? Promise.race([ask(member), lost]) : ask(member)
      }),
    )
    const answers = new Map<Reached, T>()
    const failures: Failure[] = []
    for (const [i, result] of results.entries()) {
      if (result.status === 'fulfilled') answers.set(members[i]!, result.value)
      else failures.push({ member: members[i]!, error: toAriesError(result.reason) })
    }
    return { answers, failures }
  }

  async close(): Promise<void> {
    clearInterval(this.#heartbeat)
    const last = { token: this.token, isOver: true }
    const told = this.#heartbeat ? this.#reached : []
    const calls = told.map(({ client }) => client.call('heartbeat', last, HEARTBEAT_MS))
    await Promise.race([Promise.allSettled(calls), sleep(HEARTBEAT_MS, undefined, { ref: false })])
    for (const { client } of this.#reached) client.close()
  }

  #keepBeating(): void {
    const heardMs = new Map(this.#reached.map((member) => [member, performance.now()]))
    for (const member of this.#reached) {
      const lost = Promise.withResolvers<never>()
      lost.promise.catch(() => undefined)
      this.#lost.set(member, lost)
    }
    // The monotonic clock stands still while a computer sleeps.
    this.#beatMs = Date.now()
    this.#heartbeat = setInterval(() => {
      this.#pauseMs = this.pauseMs
      this.#beatMs = Date.now()
      for (const member of this.#reached) {
        member.client.call('heartbeat', { token: this.token }, SILENCE_MS_MAX).then(
          ({ replacedBy }) => {
            heardMs.set(member, performance.now())
            // After its end, this command only waits for the members, and the next one may begin.
            if (replacedBy === undefined || runningAttempt(this.ledger)?.token !== this.token)
              return
            const words = `${replacedBy} has taken over with another push or rollback; \`aries releases\` shows the outcome`
            this.#replaced.reject(new AriesError('ARIES_E_PUSH_RUNS', words))
          },
          (error: unknown) => {
            if (performance.now() - heardMs.get(member)! > SILENCE_MS_MAX)
              this.#lost.get(member)!.reject(error)
          },
        )
      }
    }, HEARTBEAT_MS)
  }
}

function withoutStragglers<T>(ask: (member: Reached) => Promise<T>): typeof ask {
  const beganMs = performance.now()
  const firstAnswers = { front: Promise.withResolvers<void>(), node: Promise.withResolvers<void>() }
  return async (member) => {
    const first = firstAnswers[member.role]
    const late = first.promise.then(async () => {
      await sleep(Math.max(STRAGGLER_MS, performance.now() - beganMs), undefined, { ref: false })
      return refuse('the member has taken far longer than the other members')
    })
    const answer = await Promise.race([ask(member), late])
    first.resolve()
    return answer
  }
}

function errorOf(failures: readonly Failure[], advice = ''): AriesError {
  const lines = Array.from(
    Map.groupBy(failures, ({ error }) => error.message),
    ([message, group]) => `${group.map(({ member }) => member.id).join(', ')}: ${message}`,
  )
  return new AriesError(failures[0]!.error.code, lines.join('\n') + advice)
}
