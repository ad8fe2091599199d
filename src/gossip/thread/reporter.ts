import type { Logger } from '../../base/log.ts'
import type { Port } from '../../base/port.ts'
import type { Gossip } from '../gossip.ts'
import type { KnownMember, LoadVector } from '../types.ts'
import { type ReportedChange, type ServedToGossip, sharedMs } from './gossip-ipc.ts'

/**
 * Interval of the loads, which members measure four times a second. Each report wakes the process.
 */
const LOADS_INTERVAL_MS = 100
/** Counters are reported with the loads, or at this interval if there are none. */
const COUNTS_INTERVAL_MS = 1_000

/** Problems of members that an operator must fix. */
const WARNINGS = {
  conflict: {
    level: 'error',
    begins:
      'these members hold another cluster file under the same epoch; give all members the same file, with a higher epoch',
    ends: 'no member holds another cluster file under the same epoch any more',
  },
  mute: {
    level: 'warn',
    begins:
      'these members respond to others, but nothing from them arrives here; check the network and the firewalls',
    ends: 'packets arrive again from all members that respond to others',
  },
} as const

export class Reporter {
  readonly #gossip: Gossip
  readonly #log: Logger
  readonly #mainThread: Port<ServedToGossip>
  readonly #unsubscribe: () => void
  /** The last reported load of each member. */
  readonly #reportedLoads = new Map<string, LoadVector>()
  #changes: ReportedChange[] = []
  /** The members in the last log entry of each warning. */
  readonly #logged = { conflict: '', mute: '' }
  #timer: NodeJS.Timeout | undefined
  #reportedMs = 0

  constructor(deps: {
    gossip: Gossip
    log: Logger
    mainThread: Port<ServedToGossip>
  }) {
    this.#gossip = deps.gossip
    this.#log = deps.log
    this.#mainThread = deps.mainThread
    this.#unsubscribe = this.#gossip.onChange(({ member, before }) => {
      const isGone = this.#gossip.member(member.id) === undefined
      if (isGone) this.#reportedLoads.delete(member.id)
      if (this.#changes.length === 0) queueMicrotask(() => this.#report([]))
      this.#changes.push({ member, before, isGone })
    })
  }

  start(): void {
    this.#timer = setInterval(() => this.#reportIfDue(), LOADS_INTERVAL_MS)
  }

  stop(): void {
    clearInterval(this.#timer)
    this.#unsubscribe()
    this.#report([])
  }

  #reportIfDue(): void {
    const loads = this.#newLoads()
    if (loads.length > 0 || sharedMs() - this.#reportedMs >= COUNTS_INTERVAL_MS) this.#report(loads)
  }

  #report(loads: readonly Pick<KnownMember, 'id' | 'load' | 'loadAgeMs'>[]): void {
    const changes = this.#changes
    this.#changes = []
    const report = this.#gossip.report()
    this.#warn('conflict', report.mapCensus.others)
    this.#warn('mute', report.mute)
    const atMs = sharedMs()
    this.#reportedMs = atMs
    this.#mainThread.tell('news', { atMs, changes, loads, report })
  }

  /** Logs a warning once, and again when the problem is solved. */
  #warn(what: keyof typeof WARNINGS, ids: readonly string[]): void {
    const members = ids.join(', ')
    if (members === this.#logged[what]) return
    this.#logged[what] = members
    const { level, begins, ends } = WARNINGS[what]
    if (members === '') this.#log.info(ends)
    else this.#log[level]({ members }, begins)
  }

  /** Only loads of other members: the process knows its own. */
  #newLoads(): Pick<KnownMember, 'id' | 'load' | 'loadAgeMs'>[] {
    const loads: Pick<KnownMember, 'id' | 'load' | 'loadAgeMs'>[] = []
    for (const { id, load, loadAgeMs } of this.#gossip.members()) {
      if (!load || id === this.#gossip.selfId || this.#reportedLoads.get(id) === load) continue
      this.#reportedLoads.set(id, load)
      loads.push({ id, load, loadAgeMs })
    }
    return loads
  }
}
