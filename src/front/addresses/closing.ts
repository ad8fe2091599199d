/**
 * Sockets that the front has closed while their clients still have much to read. The kernel would send the rest by itself,
 * but only as long as it has the address. So they stay open, and can move.
 */
import type { Connection } from '../../net/connection.ts'
import { handleOf } from '../../net/send-progress.ts'
import type { Origin, Parked } from './parked.ts'
import { libc } from './system/libc.ts'
import { endSending, hasUnsent } from './system/tcp-repair.ts'
import type { Tracked, Tracker } from './tracker.ts'

const KEPT_MAX = 1_000
/** After this, the kernel goes on alone. */
const KEPT_MS_MAX = 600_000
const POLL_MS = 250

interface Kept {
  readonly tracked: Tracked
  readonly untilMs: number
}

export class ClosingSockets {
  /** By file descriptor. */
  readonly #kept = new Map<number, Kept>()
  readonly #timer = setInterval(() => this.#closeSent(performance.now()), POLL_MS).unref()
  #isClosed = false
  readonly #tracker: Tracker

  /** They stay in the tracker's list, so that the next holder tells their clients after a failure. */
  constructor(tracker: Tracker) {
    this.#tracker = tracker
  }

  /** Call it just before the socket closes its file. */
  closing(socket: Connection, { ends, listener }: Origin): void {
    const { fd = -1 } = handleOf(socket)
    if (fd < 0 || this.#kept.size >= KEPT_MAX) return
    try {
      if (!hasUnsent(fd)) return
      const own = libc().duplicate(fd)
      socket.once('close', () => this.keep(own, { ends, listener }))
    } catch {
      // No file descriptor is free, or this Node cannot make such calls.
    }
  }

  keep(fd: number, origin: Origin): void {
    if (!this.#isClosed && endSending(fd))
      this.#kept.set(fd, {
        tracked: this.#tracker.add(origin),
        untilMs: performance.now() + KEPT_MS_MAX,
      })
    else libc().close(fd)
  }

  /** The kernel goes on alone with all of them. */
  close(): void {
    this.#isClosed = true
    clearInterval(this.#timer)
    this.#closeSent(Number.POSITIVE_INFINITY)
  }

  #closeSent(nowMs: number): void {
    for (const [fd, { tracked, untilMs }] of this.#kept) {
      if (nowMs < untilMs && hasUnsent(fd)) continue
      this.#kept.delete(fd)
      this.#tracker.remove(tracked)
      libc().close(fd)
    }
  }

  filesAt(address: string, isWanted?: (tracked: Tracked, fd: number) => boolean): number[] {
    return [...this.#kept].flatMap(([fd, { tracked }]) =>
      tracked.ends.address === address && isWanted?.(tracked, fd) !== false ? [fd] : [],
    )
  }

  take(...which: Parameters<ClosingSockets['filesAt']>): (Parked & Pick<Kept, 'tracked'>)[] {
    return this.filesAt(...which).map((fd) => {
      const { tracked } = this.#kept.get(fd)!
      const { ends, listener } = tracked
      this.#kept.delete(fd)
      return { fd, tracked, carried: { ends, listener, content: { kind: 'closing' }, unread: [] } }
    })
  }
}
