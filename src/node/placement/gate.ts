/** Answers whether a node may get a worker now, whatever the reason for placing that worker is. */
import { Backoff } from '../../base/backoff.ts'
import type { Clock } from '../../base/world.ts'
import type { Membership } from '../../gossip/types.ts'
import type { UnreportedWorkers } from './affinities.ts'

export const NO_HOST = 'no host process'
export const NOT_REGISTERED = 'not registered'
/** A node that returns from a sickness gets workers until it has so many. */
const RETURNING_WORKERS_MAX = 3
/** The pauses after moves to a node have failed. Each such move has held up a worker. */
const TARGET_PAUSES = { firstMs: 4_000, maxMs: 120_000, stableMs: 300_000 }

/** From the best to the worst. A worker that needs a node takes the best grade that there is, but never `closed`. */
export const GRADES = ['good', 'doubtful', 'sick', 'closed'] as const
export type Grade = (typeof GRADES)[number]

export interface Standing {
  readonly grade: Grade
  /** For `aries explain`. Undefined for a good node. */
  readonly why?: string
}

const GOOD: Standing = { grade: 'good' }

interface GateDeps {
  readonly membership: Pick<Membership, 'member'>
  readonly unreportedWorkers: Pick<UnreportedWorkers, 'count'>
  /** See `Checkup.doubtOf`. */
  readonly doubtOf: (
    node: string,
    className: string | undefined,
    workers: number,
  ) => string | undefined
  /** See `Checkup.isPathSlow`. */
  readonly isPathSlow: (node: string) => boolean
  /** Whether `sickMembers` is `warn`. */
  readonly onlyWarns: () => boolean
  readonly clock: Clock
}

export class Gate {
  readonly #deps: GateDeps
  readonly #failedTargets = new Map<string, { backoff: Backoff; atMs: number; untilMs: number }>()

  constructor(deps: GateDeps) {
    this.#deps = deps
  }

  /** Without `className`, doubt about any class counts. `isForBalance`: the worker has a node, and may as well stay there. */
  standingOf(node: string, className?: string, isForBalance = false): Standing {
    const closed = this.#whyClosed(node)
    if (closed !== undefined) return { grade: 'closed', why: closed }
    if (this.#isSick(node)) return { grade: 'sick', why: 'sick' }
    // Only a move takes the path from this node. A new worker may well run there.
    if (isForBalance && this.#deps.isPathSlow(node))
      return { grade: 'doubtful', why: 'in doubt: probes to it are slow' }
    const doubt =
      isForBalance || !this.#deps.onlyWarns() ? this.#doubtOf(node, className) : undefined
    return doubt === undefined ? GOOD : { grade: 'doubtful', why: `in doubt: ${doubt}` }
  }

  /** Why the node is out of service. Undefined: it is at worst doubtful, which may change within seconds. */
  exclusion(node: string): string | undefined {
    const { grade, why } = this.standingOf(node)
    return grade === 'doubtful' ? undefined : why
  }

  /** A move for balance to the node has held up its worker, and has failed. */
  onMoveAborted(node: string): void {
    const atMs = this.#deps.clock.nowMs()
    for (const [target, failed] of this.#failedTargets) {
      if (atMs - failed.atMs > TARGET_PAUSES.stableMs) this.#failedTargets.delete(target)
    }
    const backoff = this.#failedTargets.get(node)?.backoff ?? new Backoff(TARGET_PAUSES)
    this.#failedTargets.set(node, { backoff, atMs, untilMs: atMs + backoff.delayMs(0) })
  }

  onMoved(node: string): void {
    this.#failedTargets.delete(node)
  }

  #whyClosed(node: string): string | undefined {
    const member = this.#deps.membership.member(node)
    if (member?.state !== 'alive') return member?.state ?? 'unknown'
    // Checked first, because a restart passes, while the reasons below last until an operator acts.
    if (member.meta.hostPorts.length === 0) return NO_HOST
    if (member.meta.draining) return 'draining'
    if (member.meta.cordoned) return 'cordoned'
    return member.meta.incarnation === 0 ? NOT_REGISTERED : undefined
  }

  #isSick(node: string): boolean {
    const { meta } = this.#deps.membership.member(node)!
    if (meta.sickness !== 'returning') return meta.sickness === 'out'
    return this.#workersOf(node) >= RETURNING_WORKERS_MAX
  }

  #workersOf(node: string): number {
    const { membership, unreportedWorkers } = this.#deps
    return (membership.member(node)!.load?.workers ?? 0) + unreportedWorkers.count(node)
  }

  #doubtOf(node: string, className: string | undefined): string | undefined {
    const isPaused = this.#deps.clock.nowMs() < (this.#failedTargets.get(node)?.untilMs ?? 0)
    const doubt = this.#deps.doubtOf(node, className, this.#workersOf(node))
    return doubt ?? (isPaused ? 'a move to it has failed' : undefined)
  }
}
