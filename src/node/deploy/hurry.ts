/**
 * Keeps a deploy from waiting for broken code. In an urgent deploy and in an undo, the turns of classes that hang are given up. An
 * urgent deploy also ends a host that is blocked, or from which nothing moves. Its workers then open from the store, which has all
 * acknowledged writes.
 */
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { HurryOrder } from '../../host/worker/hung-turns.ts'
import type { Member } from '../../member/member.ts'
import type { Peers } from '../../wire/peers.ts'
import { type ClassEvidence, HUNG_MS } from '../../wire/slow-turns.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import { abortAfterMs, type SlowTurnHistory, STUCK_MS } from './hanging.ts'

const ROUND_MS = 250
/** A healthy host answers sooner even on a busy machine, so shorter waits do not count as blocked. */
const ANSWER_MS = 1_000
/** Longer than a hung turn delays a move. With less, hosts would end whose workers are about to leave with their sockets. */
const IMMOBILE_MS = HUNG_MS + 1_000
/** How long the other nodes have to tell what they know. */
const ASK_MS = 2_000

/** Any deploy ends a blocked host if its code has blocked another host for good within this time. A first long turn may be meant. */
const RECENT_BLOCK_MS = 600_000

export interface HurryDeps {
  readonly hosts: Hosts
  readonly open: OpenWorkers
  readonly slowTurns: SlowTurnHistory
  readonly member: Pick<Member, 'gossip'>
  readonly peers: Peers
  /** Rises with each worker that leaves its process. */
  readonly departures: () => number
  readonly hasStoreTrouble: () => boolean
  readonly log: Logger
  readonly world: World
}

interface HurryInit {
  /** Whether workers have to leave the process now. */
  readonly isLeft: (host: Pick<HostProcess, 'generation' | 'isSilent'>) => boolean
  readonly isUrgent: () => boolean
  readonly isForced: () => boolean
  readonly node: string
  readonly classes: () => Iterable<string>
}

interface Answers {
  /** How long the present question has waited. Undefined: none is open. */
  waitMs: number | undefined
  /** The sum of the earlier long waits. */
  blockedMs: number
}

export class Hurry {
  readonly #deps: HurryDeps
  readonly #init: HurryInit
  readonly #answers = new WeakMap<HostProcess, Answers>()
  /** The classes that hang, with the time that their turns get. */
  readonly #hanging = new Map<string, number>()
  /** The last evidence of the other nodes. Undefined: they have not answered yet. */
  #others: readonly ClassEvidence[] | undefined
  #isAsking = false
  /** By class. Set in an undo. */
  #shares: Map<string, NonNullable<ClassEvidence['share']>> | undefined
  #timer: TimerHandle | undefined
  #departures = 0
  #stuckMs = 0

  constructor(deps: HurryDeps, init: HurryInit) {
    this.#deps = deps
    this.#init = init
    this.#round()
  }

  /** Further moves begin, and the turns that they wait for get their whole time. */
  renew(): void {
    this.#stuckMs = 0
  }

  /** Call it before the first worker leaves the code on trial, which has this generation. */
  undo(generation: number): void {
    this.#shares = new Map()
    for (const { id, host } of this.#deps.open.all()) {
      const { tried = 0, all = 0 } = this.#shares.get(id.class) ?? {}
      const isTried = host.generation === generation
      this.#shares.set(id.class, { tried: tried + Number(isTried), all: all + 1 })
    }
  }

  stop(): void {
    this.#timer?.cancel()
  }

  #round(): void {
    const { hosts, world } = this.#deps
    const left = hosts.serving.filter((host) => this.#init.isLeft(host) && !host.retiring)
    const isUrgent = this.#init.isUrgent()
    if (isUrgent || this.#shares) this.#judge(left)
    if (isUrgent) this.#press(left)
    else if (this.#shares) for (const host of left) this.#blockedMs(host)
    if (world.clock.nowMs() - hosts.blockedMs < RECENT_BLOCK_MS) {
      const isBlocked = ({ generation, silentMs, onlyWorker, retiring }: HostProcess): boolean =>
        !retiring &&
        generation <= hosts.generation &&
        silentMs >= HUNG_MS &&
        (!onlyWorker || hosts.quarantine.has(onlyWorker))
      for (const host of left.filter(isBlocked)) this.#end(host, 'its code blocks it again')
    }
    this.#timer = world.clock.after(ROUND_MS, () => this.#round())
  }

  /** Finds the classes that hang. Their stuck workers may be spread over all nodes. */
  #judge(left: readonly HostProcess[]): void {
    const { slowTurns, world } = this.#deps
    const nowMs = world.clock.nowMs()
    const reports = left.flatMap((host) => host.slowTurns)
    const own = Array.from(this.#init.classes(), (name): ClassEvidence => {
      const generation = slowTurns.timedOutIn(name, nowMs)
      const hasTimedOut =
        generation !== undefined && this.#init.isLeft({ generation, isSilent: false })
      return {
        class: name,
        runningMs: reports.flatMap((each) => (each.class === name ? each.runningMs : [])),
        usualMs: slowTurns.usualMs(name, nowMs),
        hangs: hasTimedOut || this.#hanging.has(name),
        share: this.#shares?.get(name),
      }
    })
    slowTurns.tell(own, nowMs)
    if (reports.length > 0) void this.#askOthers()
    if (!this.#others) return
    for (const [name, all] of Map.groupBy([...own, ...this.#others], (each) => each.class)) {
      const limitMs = abortAfterMs(all)
      if (limitMs !== undefined) this.#hanging.set(name, limitMs)
    }
  }

  async #askOthers(): Promise<void> {
    if (this.#isAsking) return
    this.#isAsking = true
    const { member, peers } = this.#deps
    const answers = member.gossip
      .members()
      .filter(
        ({ id, role, state }) => role === 'node' && state === 'alive' && id !== this.#init.node,
      )
      .map(({ id }) => peers.call(id, 'hanging', {}, { timeoutMs: ASK_MS }).catch(() => []))
    this.#others = (await Promise.all(answers)).flat()
    this.#isAsking = false
  }

  #press(left: readonly HostProcess[]): void {
    const { hosts, departures, hasStoreTrouble } = this.#deps
    const isForced = this.#init.isForced()
    const blockedMsMax = isForced ? HUNG_MS : STUCK_MS
    // The other release waits for the end of these applications. They keep their time to save, unless they are blocked.
    for (const host of hosts.all.filter((each) => each.retiring && hosts.stopsFirst(each))) {
      const why = 'a rollback or a forced push waits for the end of their application'
      const ageMsMin = isForced ? HUNG_MS : this.#hanging.get(host.onlyWorker!.class)
      if (host.silentMs >= blockedMsMax) host.cutOffAtOnce(why)
      else if (ageMsMin !== undefined) host.tell('cut', { why, ageMsMin })
    }
    // An application moves when its new copy has loaded, which has its own time limit. So have a slow turn and work of `waitUntil`.
    if (hosts.all.some(({ isLoadingApplication }) => isLoadingApplication)) this.renew()
    if (!isForced && left.some(({ isSilent, slowTurns }) => isSilent || slowTurns.length > 0))
      this.renew()
    // Without the store, nothing can move, and nothing could open again.
    const isStuck = left.length > 0 && departures() === this.#departures && !hasStoreTrouble()
    this.#stuckMs = isStuck ? this.#stuckMs + ROUND_MS : 0
    this.#departures = departures()
    for (const host of left) {
      if (this.#blockedMs(host) >= blockedMsMax) this.#end(host, 'its code blocks it')
      else if (this.#stuckMs > IMMOBILE_MS) this.#end(host, 'its workers do not leave it')
    }
    if (this.#stuckMs > IMMOBILE_MS) this.renew()
  }

  /** Repeats the order to give up hung turns, and returns how long the process has kept such orders waiting. */
  #blockedMs(host: HostProcess): number {
    const answers = this.#answers.getOrInsertComputed(host, () => ({
      waitMs: undefined,
      blockedMs: host.isSilent ? host.silentMs : 0,
    }))
    const longWaitMs = ({ waitMs = 0 }: Answers): number => (waitMs >= ANSWER_MS ? waitMs : 0)
    if (answers.waitMs === undefined) {
      answers.waitMs = 0
      const onAnswer = (): void => {
        answers.blockedMs += longWaitMs(answers)
        answers.waitMs = undefined
      }
      const order: HurryOrder = { isForced: this.#init.isForced(), hanging: [...this.#hanging] }
      host.call('hurry', order).then(onAnswer, onAnswer)
    } else answers.waitMs += ROUND_MS
    return answers.blockedMs + longWaitMs(answers)
  }

  #end(host: HostProcess, why: string): void {
    const { log, slowTurns } = this.#deps
    if (host.stats.awake > 0) {
      slowTurns.onHostEnded()
      log.warn(
        { host: host.id, workers: host.stats.awake },
        `a deploy ends a host process, because ${why}; its workers open again from the store, and their WebSockets close`,
      )
    }
    host.cutOffAtOnce(`a deploy has ended their host process, because ${why}`)
  }
}
