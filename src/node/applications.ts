/** What a node does for applications in processes of their own: see docs/internals/applications.md. */
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { type Clock, sleep } from '../base/world.ts'
import type { Config } from '../config/schema.ts'
import type { ResolveOwner } from '../host/calls/caller.ts'
import type { Peers } from '../wire/peers.ts'
import type { MoveReport, Rpc } from '../wire/rpc.ts'
import type { Ownership } from './ownership/ownership.ts'
import type { Placer } from './placement/placer.ts'
import type { HostProcess } from './processes/host-process.ts'
import type { Hosts } from './processes/hosts.ts'

const POLL_MS = 100

interface ApplicationsDeps {
  readonly hosts: Hosts
  readonly ownership: Pick<Ownership, 'resolve' | 'activate'>
  readonly placer: Placer
  readonly peers: Peers
  readonly clock: Clock
  readonly classes: () => Config['classes']
  /** Whether the node drains or stops, and so accepts no workers. */
  readonly isLeaving: () => boolean
}

export class Applications {
  readonly #deps: ApplicationsDeps
  /** The failed loads for which this node has declined a worker of another node. */
  readonly #declined = new WeakSet<object>()
  /** The workers that are being opened for an application that saves. */
  readonly #opening = new Set<string>()

  constructor(deps: ApplicationsDeps) {
    this.#deps = deps
  }

  /**
   * After a failed load, the other nodes try first. An owner gives the worker away. Another node declines it once, so that
   * the search reaches a node that has not failed, but never ends without a node. With `stay`, the owner keeps the worker.
   */
  refusal(id: WorkerId, isOwned: boolean): string | undefined {
    const { hosts, placer, classes } = this.#deps
    if (isOwned && classes().get(id.class)?.stay) return undefined
    const failure = hosts.failedLoadOf(id.class)
    if (!failure || (!isOwned && this.#declined.has(failure))) return undefined
    if (!placer.isTakenElsewhere(id)) return undefined
    if (!isOwned) this.#declined.add(failure)
    return 'its application has failed to load there'
  }

  /** Finds the owner for a call. While an application saves, a node that leaves opens the workers that no other node takes. */
  readonly resolve: ResolveOwner = (id, suspect) => {
    const { hosts, ownership, isLeaving } = this.#deps
    const saves = (host: HostProcess): boolean => host.retiring && !!hosts.applicationOf(host)
    if (!isLeaving() || !hosts.all.some(saves)) return ownership.resolve(id, suspect)
    return this.#openIfUntaken(id).then(() => ownership.resolve(id, suspect))
  }

  isOpeningForSave(id: WorkerId): boolean {
    return this.#opening.size > 0 && this.#opening.has(formatWorkerId(id))
  }

  async #openIfUntaken(id: WorkerId): Promise<void> {
    const { ownership, placer, classes } = this.#deps
    if (!classes().has(id.class) || (await placer.untaken(id)) === undefined) return
    this.#opening.add(formatWorkerId(id))
    // The search that follows reports any trouble.
    await ownership.activate(id).catch(() => undefined)
    this.#opening.delete(formatWorkerId(id))
  }

  /** Answers the node from which the worker has moved here. */
  loadOf(id: WorkerId): Rpc['applicationload']['result'] {
    const { hosts } = this.#deps
    const name = formatWorkerId(id)
    const host = hosts.serving.findLast(
      ({ onlyWorker, retiring }) => onlyWorker && !retiring && formatWorkerId(onlyWorker) === name,
    )
    // No code of a frozen worker runs.
    if (host?.awaitsApplication && !host.workers.get(name)?.frozen) return { isLoading: true }
    const error = (host ? host.applicationLoad : hosts.failedLoadOf(id.class))?.error
    return error === undefined ? {} : { error }
  }

  /**
   * With `stop-first`, only the end of the old copy shows whether the target of a move can load the application. If it
   * cannot, the worker opens here again, and the result says why.
   */
  async takeBackIfFailed(move: MoveReport, isWanted: () => boolean): Promise<string | undefined> {
    const { ownership, peers, clock, classes } = this.#deps
    const id = { class: move.class, key: move.key }
    const config = classes().get(id.class)
    if (config?.lifecycle !== 'stop-first') return undefined
    const untilMs = clock.nowMs() + config.stopTimeoutMs + config.requestTimeoutMs
    while (isWanted() && clock.nowMs() < untilMs) {
      const load = await peers.call(move.to, 'applicationload', id).catch(() => undefined)
      if (load?.error !== undefined) {
        const order = { handOver: move.toEpoch, isReturning: true }
        await ownership.activate(id, order).catch(() => undefined)
        return `its application does not load on ${move.to}: ${load.error}`
      }
      if (!load?.isLoading) break
      await sleep(clock, POLL_MS)
    }
    return undefined
  }
}
