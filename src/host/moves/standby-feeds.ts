/** The owner's side of standbys: keeps copies of this host's workers on other nodes. */
import type { Logger } from '../../base/log.ts'
import { rendezvous } from '../../base/rendezvous.ts'
import type { Clock, TimerHandle } from '../../base/world.ts'
import { hasStandby, mayStandBy } from '../../config/classes.ts'
import type { ClassConfig } from '../../config/schema/classes.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { Links } from '../../wire/links.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { StandbyLink } from './standby-link.ts'

/** Delay before the next attempt after a standby was lost or refused. */
const RETRY_MS = 1_000

interface StandbyFeedsDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly links: Links
  /** The result of `standbyOf` has changed for this worker. */
  readonly onChanged: (worker: OpenWorker) => void
}

interface StandbyFeedsInit {
  readonly node: string
  readonly config: (className: string) => ClassConfig | undefined
}

export class StandbyFeeds {
  readonly #deps: StandbyFeedsDeps
  readonly #init: StandbyFeedsInit
  readonly #workers = new Map<OpenWorker, StandbyLink | undefined>()
  readonly #links = new Map<string, StandbyLink>()
  #hosts: readonly HostAddress[] = []
  #retry: TimerHandle | undefined
  #stopped = false

  constructor(deps: StandbyFeedsDeps, init: StandbyFeedsInit) {
    this.#deps = deps
    this.#init = init
  }

  /** The node that has an up-to-date copy of the worker, if any. */
  standbyOf(worker: OpenWorker): string | undefined {
    const link = this.#workers.get(worker)
    return link?.isLive(worker) ? link.to.node : undefined
  }

  /** The hosts on other nodes that can take workers now. */
  setHosts(hosts: readonly HostAddress[]): void {
    this.#hosts = hosts
    this.#assignAll()
  }

  /** The worker is open here. */
  opened(worker: OpenWorker): void {
    if (!hasStandby(this.#init.config(worker.id.class))) return
    this.#workers.set(worker, undefined)
    this.#assign(worker)
  }

  /** The worker is no longer here. */
  closed(worker: OpenWorker): void {
    this.#workers.get(worker)?.unfollow(worker)
    this.#workers.delete(worker)
  }

  /** The options of the classes changed. */
  reconfigure(open: Iterable<OpenWorker>): void {
    for (const worker of open) {
      const needsStandby = hasStandby(this.#init.config(worker.id.class))
      if (needsStandby && !this.#workers.has(worker)) this.opened(worker)
      else if (!needsStandby && this.#workers.has(worker)) this.closed(worker)
    }
    // Standbys of other workers may be allowed on different nodes now.
    this.#assignAll()
  }

  stop(): void {
    this.#stopped = true
    this.#retry?.cancel()
    this.#workers.clear()
    for (const link of this.#links.values()) link.destroy()
  }

  #assignAll(): void {
    for (const worker of this.#workers.keys()) this.#assign(worker)
  }

  #assign(worker: OpenWorker): void {
    const config = this.#init.config(worker.id.class)
    const hosts = this.#hosts.filter(({ node }) => mayStandBy(config, node))
    const to = rendezvous(worker.name, hosts, ({ node }) => node)
    const current = this.#workers.get(worker)
    if (current && current.to.node === to?.node && current.to.port === to.port) return
    current?.unfollow(worker)
    const link = to && this.#linkTo(to)
    this.#workers.set(worker, link)
    link?.follow(worker)
  }

  #linkTo(to: HostAddress): StandbyLink {
    const name = `${to.node} ${to.port}`
    let link = this.#links.get(name)
    if (!link) {
      link = new StandbyLink(
        { ...this.#deps, onLost: (workers) => this.#lost(name, workers) },
        { node: this.#init.node, to },
      )
      this.#links.set(name, link)
    }
    return link
  }

  /** Workers lost their standby. `all`: the link failed and all of its standbys are lost. */
  #lost(name: string, workers: readonly OpenWorker[] | 'all'): void {
    const link = this.#links.get(name)
    if (workers === 'all') this.#links.delete(name)
    for (const [worker, current] of this.#workers) {
      if (current !== link || (workers !== 'all' && !workers.includes(worker))) continue
      this.#workers.set(worker, undefined)
      this.#deps.onChanged(worker)
    }
    if (this.#stopped || this.#retry) return
    this.#retry = this.#deps.clock.after(RETRY_MS, () => {
      this.#retry = undefined
      this.#assignAll()
    })
  }
}
