/** A connection to the host of another node, with the workers that have their standby there. */
import type { Logger } from '../../base/log.ts'
import type { Clock } from '../../base/world.ts'
import type { HostAddress } from '../../wire/headers.ts'
import type { Links } from '../../wire/links.ts'
import type { OpenWorker } from '../worker/open-worker.ts'
import { Copy, memoryBytes } from './copy.ts'
import { connectHost, type HostConnection } from './host-link.ts'
import { FROM_STANDBY, type FromStandby, type ToStandby } from './protocol/messages.ts'
import { feedMessage } from './protocol/standby.ts'

type StandbyConnection = HostConnection<ToStandby, FromStandby>

interface FollowedWorker {
  readonly worker: OpenWorker
  readonly offer: Extract<ToStandby, { type: 'follow' }>
  readonly copy: Copy
  /** Whether the standby can take over at once. */
  isLive: boolean
}

interface StandbyLinkDeps {
  readonly clock: Clock
  readonly log: Logger
  readonly links: Links
  /** The standby of the worker is now up to date. */
  readonly onChanged: (worker: OpenWorker) => void
  /** These workers have lost their standby. `all`: the connection is closed. */
  readonly onLost: (workers: readonly OpenWorker[] | 'all') => void
}

interface StandbyLinkInit {
  readonly node: string
  readonly to: HostAddress
}

export class StandbyLink {
  readonly to: HostAddress
  readonly #deps: StandbyLinkDeps
  readonly #node: string
  readonly #byWorker = new Map<OpenWorker, FollowedWorker>()
  readonly #byStream = new Map<number, FollowedWorker>()
  #link: StandbyConnection | undefined
  #streams = 0
  #isDestroyed = false
  /** Copies run one at a time, to leave the event loops of both hosts to the workers. */
  #copying: Promise<void> = Promise.resolve()

  constructor(deps: StandbyLinkDeps, init: StandbyLinkInit) {
    this.#deps = deps
    this.#node = init.node
    this.to = init.to
    void this.#connect()
  }

  isLive(worker: OpenWorker): boolean {
    return this.#byWorker.get(worker)?.isLive ?? false
  }

  follow(worker: OpenWorker): void {
    const stream = ++this.#streams
    const offer = {
      type: 'follow',
      stream,
      worker: worker.name,
      from: this.#node,
      epoch: worker.epoch,
      stateBytes: memoryBytes(worker.state),
    } as const
    const copy = new Copy(worker, this.#deps.clock, () => {
      this.unfollow(worker)
      this.follow(worker)
    })
    const followed = { worker, offer, copy, isLive: false }
    this.#byWorker.set(worker, followed)
    this.#byStream.set(stream, followed)
    this.#link?.send(offer)
  }

  unfollow(worker: OpenWorker): void {
    const followed = this.#byWorker.get(worker)
    if (!followed) return
    this.#forget(followed)
    this.#link?.send({ type: 'unfollow', stream: followed.offer.stream })
  }

  destroy(): void {
    this.#isDestroyed = true
    this.#link?.destroy()
    for (const followed of this.#byWorker.values()) this.#forget(followed)
  }

  async #connect(): Promise<void> {
    try {
      const link: StandbyConnection = await connectHost(
        this.#deps,
        this.to,
        'aries-standby',
        FROM_STANDBY,
      )
      if (this.#isDestroyed) {
        link.destroy()
        return
      }
      this.#link = link
      link.handlers = {
        message: (message) => this.#onMessage(message, link),
        closed: () =>
          this.#lost(
            link.hasOverflowed
              ? 'the standby does not keep up with the changes of the worker'
              : 'the connection closed',
          ),
      }
      if (!link.isOpen) throw new Error('the connection to the standby has closed')
      for (const { offer } of this.#byWorker.values()) link.send(offer)
    } catch (error) {
      this.#lost((error as Error).message)
    }
  }

  #lost(why: string): void {
    if (this.#isDestroyed) return
    this.destroy()
    this.#deps.log.info({ to: this.to.node, why }, 'standbys lost')
    this.#deps.onLost('all')
  }

  #forget(followed: FollowedWorker): void {
    followed.copy.stop()
    this.#byWorker.delete(followed.worker)
    this.#byStream.delete(followed.offer.stream)
  }

  #onMessage(message: FromStandby, link: StandbyConnection): void {
    const followed = this.#byStream.get(message.stream)
    if (!followed) {
      // `unfollow` was requested before the standby had accepted.
      if (message.type === 'following') link.send({ type: 'unfollow', stream: message.stream })
      return
    }
    if (message.type === 'following') {
      this.#startCopy(followed, link)
      return
    }
    const { worker } = followed
    this.#deps.log.info({ worker: worker.name, to: this.to.node, why: message.why }, 'standby lost')
    this.#forget(followed)
    this.#deps.onLost([worker])
  }

  #startCopy(followed: FollowedWorker, link: StandbyConnection): void {
    const { worker, offer, copy } = followed
    const send = (message: Parameters<typeof feedMessage>[0]): void =>
      link.send(feedMessage(message, offer.stream, worker.commits, copy.sent))
    copy.start({ send, drained: () => link.drained(), hasUnsent: () => link.hasUnsent() })
    this.#copying = this.#copying.then(async () => {
      if (!(await copy.sendSections())) return
      send({ type: 'copied', seq: worker.seq })
      followed.isLive = true
      this.#deps.onChanged(worker)
    })
  }
}
