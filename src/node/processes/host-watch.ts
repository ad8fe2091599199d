import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import type { HostProcess } from './host-process.ts'
import type { Hosts } from './hosts.ts'

/** After this much silence of a host, the node reports itself as not ready. */
const NOT_READY_MS = 3_000
/** Time beyond the longest turn after which the host process is replaced. */
const TURN_MARGIN_MS = 2_000

/** Detects a turn that never ends. Nothing inside its process can stop it. */
export class HostWatch {
  readonly #hosts: Pick<Hosts, 'all' | 'serving'>
  readonly #log: Logger
  readonly #turnMs: (own: WorkerId | undefined, host: HostProcess) => number

  /** `turnMs`: how long a turn may take, for the given worker or for any in a shared process. */
  constructor(
    deps: { hosts: Pick<Hosts, 'all' | 'serving'>; log: Logger },
    init: { turnMs: (own: WorkerId | undefined, host: HostProcess) => number },
  ) {
    this.#hosts = deps.hosts
    this.#log = deps.log
    this.#turnMs = init.turnMs
  }

  /** Why the node is not ready. Undefined while its hosts answer. */
  get note(): string | undefined {
    const [host] = this.#hosts.serving.toSorted((a, b) => b.silentMs - a.silentMs)
    if (!host || host.silentMs < NOT_READY_MS) return undefined
    const seconds = Math.round(host.silentMs / 1_000)
    const worker = blockerOf(host)
    const who = worker === undefined ? '' : ` (${worker})`
    return `the host process has not answered for ${seconds} s: a worker blocks it${who}`
  }

  /** Another round of `roundMs` has passed. */
  round(roundMs: number): void {
    for (const host of this.#hosts.all) {
      // A host that loads at a low priority has no workers, and may wait long for a core.
      if (host.port === 0 || host.lowStart?.isLow) continue
      host.silentMs += roundMs
      const { silentMs } = host
      if (host.isSilent) {
        host.giveUpOpening()
        host.askBlocker()
      }
      if (silentMs < this.#turnMs(host.onlyWorker, host) + TURN_MARGIN_MS) continue
      const why = host.isStopped
        ? 'the system does not run the host process, which is replaced; check whether a signal or a debugger stopped it, or the machine is short of memory'
        : 'a worker blocks the host process, which is replaced; check the code of that worker for an endless loop or long synchronous work'
      this.#log.error({ child: 'host', host: host.id, silentMs, worker: blockerOf(host) }, why)
      host.crashed = !host.isStopped
      host.wasBlocked = host.crashed
      host.silentMs = 0
      host.kill()
    }
  }
}

function blockerOf({ onlyWorker, blocker }: HostProcess): string | undefined {
  return onlyWorker ? formatWorkerId(onlyWorker) : blocker
}
