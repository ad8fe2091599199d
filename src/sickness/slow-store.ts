/**
 * Whether the machine of the store explains the late commits of a node. A bad link there does not slow all nodes down
 * alike: it stalls one connection after another for seconds, and spares the node on that machine.
 */
import { hashText } from '../base/rendezvous.ts'
import { isOftenLate } from './compare.ts'
import type { Figures } from './figures.ts'
import type { Report } from './report.ts'
import { COMMITS } from './sampler.ts'

/** What a peer has reported counts for so long, because the nodes are hit at different times. */
const MEMORY_MS = 30_000
/** Up to this share of the peers may be sick themselves. */
const SICK_SHARE_MAX = 1 / 3
const COMMITS_HASH = hashText(COMMITS)

export class SlowStore {
  /** For each peer that commits: when it last reported commits, and when late ones. */
  readonly #peers = new Map<string, { readonly atMs: number; readonly lateMs: number }>()
  /** When a peer in service last reported that the link of its machine is bad. */
  #badLinkMs = Number.NEGATIVE_INFINITY

  /** `isOut`: that peer has left service. It may stay so for hours, and must not excuse others for as long. */
  hear(from: string, { figures, hasSlowProbes }: Report, isOut: boolean, nowMs: number): void {
    if (hasSlowProbes && !isOut) this.#badLinkMs = nowMs
    const commits = figures?.find(([hash]) => hash === COMMITS_HASH)?.[1]
    if (commits === undefined) return
    const beforeMs = this.#peers.get(from)?.lateMs ?? Number.NEGATIVE_INFINITY
    this.#peers.set(from, { atMs: nowMs, lateMs: isOftenLate(commits) ? nowMs : beforeMs })
  }

  /** Call it once in each round, with the node's own commits. Returns whether the store may be at fault for them. */
  explains(commits: Figures | undefined, nowMs: number): boolean {
    const isRecent = (atMs: number): boolean => nowMs - atMs < MEMORY_MS
    for (const [id, { atMs }] of this.#peers) if (!isRecent(atMs)) this.#peers.delete(id)
    if (commits === undefined || !isOftenLate(commits)) return false
    // Nodes do not know on which machine the store runs, so it may be any.
    if (isRecent(this.#badLinkMs)) return true
    const late = [...this.#peers.values()].filter(({ lateMs }) => isRecent(lateMs))
    return late.length > SICK_SHARE_MAX * this.#peers.size
  }
}
