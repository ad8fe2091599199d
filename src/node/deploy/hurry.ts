/**
 * Keeps a deploy from waiting for broken code. In an urgent deploy, hung turns are given up, and a host that is blocked, or
 * from which nothing moves, is ended. Its workers then open from the store, which has all acknowledged writes.
 */
import type { Logger } from '../../base/log.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { HostProcess } from '../processes/host-process.ts'
import type { Hosts } from '../processes/hosts.ts'

const ROUND_MS = 250
/** A healthy host answers sooner even on a busy machine, so shorter waits do not count as blocked. */
const ANSWER_MS = 1_000
/** Synchronous turns get as much time as hung ones. */
const BLOCKED_MS = 5_000
/** Longer than a hung turn delays a move. With less, hosts would end whose workers are about to leave with their sockets. */
const STUCK_MS = 6_000

/** Any deploy ends a blocked host if its code has blocked another host for good within this time. A first long turn may be meant. */
const RECENT_BLOCK_MS = 600_000

export interface HurryDeps {
  readonly hosts: Hosts
  /** Rises with each worker that leaves its process. */
  readonly departures: () => number
  readonly hasStoreTrouble: () => boolean
  readonly log: Logger
  readonly world: World
}

interface HurryInit {
  /** Whether workers have to leave the process now. */
  readonly isLeft: (host: HostProcess) => boolean
  readonly isUrgent: () => boolean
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

  stop(): void {
    this.#timer?.cancel()
  }

  #round(): void {
    const { hosts, world } = this.#deps
    const left = hosts.serving.filter((host) => this.#init.isLeft(host) && !host.retiring)
    if (this.#init.isUrgent()) this.#press(left)
    else if (world.clock.nowMs() - hosts.blockedMs < RECENT_BLOCK_MS) {
      const isBlocked = ({ generation, silentMs, onlyWorker }: HostProcess): boolean =>
        generation <= hosts.generation &&
        silentMs >= BLOCKED_MS &&
        (!onlyWorker || hosts.quarantine.has(onlyWorker))
      for (const host of left.filter(isBlocked)) this.#end(host, 'its code blocks it again')
    }
    this.#timer = world.clock.after(ROUND_MS, () => this.#round())
  }

  #press(left: readonly HostProcess[]): void {
    const { hosts, departures, hasStoreTrouble } = this.#deps
    // The other release waits for the end of these applications. They keep their time to save, unless they are blocked.
    for (const host of hosts.all.filter((each) => each.retiring && hosts.stopsFirst(each))) {
      const why = 'a rollback or a forced push waits for the end of their application'
      if (host.silentMs >= BLOCKED_MS) host.cutOffAtOnce(why)
      else host.tell('cut', { why, ageMsMin: BLOCKED_MS })
    }
    // An application moves when its new copy has loaded, which has its own time limit.
    if (hosts.all.some(({ isLoadingApplication }) => isLoadingApplication)) this.renew()
    // Without the store, nothing can move, and nothing could open again.
    const isStuck = left.length > 0 && departures() === this.#departures && !hasStoreTrouble()
    this.#stuckMs = isStuck ? this.#stuckMs + ROUND_MS : 0
    this.#departures = departures()
    for (const host of left) {
      if (this.#blockedMs(host) >= BLOCKED_MS) this.#end(host, 'its code blocks it')
      else if (this.#stuckMs > STUCK_MS) this.#end(host, 'its workers do not leave it')
    }
    if (this.#stuckMs > STUCK_MS) this.renew()
  }

  /** Repeats the order to give up hung turns, and returns how long the process has kept such orders waiting. */
  #blockedMs(host: HostProcess): number {
    const answers = this.#answers.get(host) ?? {
      waitMs: undefined,
      blockedMs: host.isSilent ? host.silentMs : 0,
    }
    this.#answers.set(host, answers)
    const longWaitMs = ({ waitMs = 0 }: Answers): number => (waitMs >= ANSWER_MS ? waitMs : 0)
    if (answers.waitMs === undefined) {
      answers.waitMs = 0
      const onAnswer = (): void => {
        answers.blockedMs += longWaitMs(answers)
        answers.waitMs = undefined
      }
      host.call('hurry').then(onAnswer, onAnswer)
    } else answers.waitMs += ROUND_MS
    return answers.blockedMs + longWaitMs(answers)
  }

  #end(host: HostProcess, why: string): void {
    const { log } = this.#deps
    if (host.stats.awake > 0) {
      log.warn(
        { host: host.id, workers: host.stats.awake },
        `a deploy ends a host process, because ${why}; its workers open again from the store, and their WebSockets close`,
      )
    }
    host.cutOffAtOnce(`a deploy has ended their host process, because ${why}`)
  }
}
