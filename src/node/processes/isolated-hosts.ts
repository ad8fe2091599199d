import { Backoff } from '../../base/backoff.ts'
import { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { TimerHandle, World } from '../../base/world.ts'
import type { HostProcess } from './host-process.ts'
import { RESTART_TIMES } from './supervisor.ts'

/** A process is ended when its worker has not arrived after this time. Longer than any move takes. */
const ARRIVAL_TIMEOUT_MS = 80_000
/** A process that still completes responses this long after its worker has left counts towards the limit again. */
const FINISHING_UNCOUNTED_MS = 30_000
/** A crash longer ago than this does not delay the next start. */
const CRASH_KEPT_MS = 60_000

/** Memory that a process for a single worker needs, with a negligible state. */
export const PROCESS_BYTES = 64 * 1024 * 1024
/** The number of such processes that even the smallest machine may start. */
const PROCESSES_MIN = 4

/** How many workers may have their own process on a machine with this much memory. */
export function isolatedHostsMax(memoryBytes: number): number {
  return Math.max(PROCESSES_MIN, Math.floor(memoryBytes / PROCESS_BYTES))
}

interface IsolatedHostsInit {
  readonly start: (worker: WorkerId, generation: number) => Promise<HostProcess>
  /** Ends a process that its worker has left, after pending requests are answered. */
  readonly retire: (host: HostProcess) => void
  /** Whether its worker must not start again before the process has ended. */
  readonly stopsFirst: (host: HostProcess) => boolean
  /** The most processes at a time. A deploy may start replacements beyond it. */
  readonly max: number
}

/** Which worker has which host process to itself: those of classes with `isolation: process` and those in quarantine. */
export class IsolatedHosts {
  readonly #world: World
  readonly #init: IsolatedHostsInit
  /** The newest process of each worker. */
  readonly #hosts = new Map<string, HostProcess>()
  readonly #starting = new Map<string, Promise<HostProcess>>()
  readonly #unused = new Map<HostProcess, TimerHandle>()
  /** The processes whose workers have left, with the time of that. */
  readonly #finishing = new Map<HostProcess, number>()
  /** Crashed processes by worker. A new one is not started before `untilMs`. */
  readonly #crashes = new Map<string, { backoff: Backoff; untilMs: number }>()

  constructor(deps: { world: World }, init: IsolatedHostsInit) {
    this.#world = deps.world
    this.#init = init
  }

  /** The process of the worker. Starts one when there is none. */
  get(id: WorkerId, generation: number): Promise<HostProcess> {
    const name = formatWorkerId(id)
    const host = this.#hosts.get(name)
    if (host?.isUsable) return Promise.resolve(host)
    let starting = this.#starting.get(name)
    if (!starting) {
      // Without this limit, a client that chooses keys could fill the memory with processes.
      if (this.#count() >= this.#init.max) {
        const words = `this node already runs its maximum of ${this.#init.max} processes for workers with \`isolation: process\``
        return Promise.reject(new AriesError('ARIES_E_NO_TARGET', words))
      }
      starting = this.#startAfterOld(id, generation).finally(() => this.#starting.delete(name))
      this.#starting.set(name, starting)
    }
    return starting
  }

  /** Another process for the worker, with newer code. The worker must move into it. */
  replace(id: WorkerId, generation: number): Promise<HostProcess> {
    const host = this.#hosts.get(formatWorkerId(id))
    return host?.generation === generation && host.port !== 0
      ? Promise.resolve(host)
      : this.#start(id, generation)
  }

  /** The worker has arrived, and the process is in use. */
  used(host: HostProcess): void {
    this.#unused.get(host)?.cancel()
    this.#unused.delete(host)
  }

  /** The worker has left the process, or never arrived. */
  left(host: HostProcess): void {
    this.used(host)
    if (host.retiring || host.staysWhenEmpty) return
    this.#forget(host)
    if (host.port !== 0) this.#finishing.set(host, this.#world.clock.nowMs())
    this.#init.retire(host)
  }

  /** No worker will come to the empty processes of this generation. */
  giveUp(generation: number): void {
    for (const host of this.#unused.keys()) if (host.generation === generation) this.left(host)
  }

  down(host: HostProcess, ranMs: number): void {
    this.used(host)
    this.#forget(host)
    this.#finishing.delete(host)
    if (host.retiring || !host.onlyWorker) return
    const name = formatWorkerId(host.onlyWorker)
    this.#forgetOldCrashes()
    const crashes = this.#crashes.get(name) ?? { backoff: new Backoff(RESTART_TIMES), untilMs: 0 }
    crashes.untilMs = this.#world.clock.nowMs() + crashes.backoff.delayMs(ranMs)
    this.#crashes.set(name, crashes)
  }

  clear(): void {
    for (const timer of this.#unused.values()) timer.cancel()
    this.#unused.clear()
    this.#hosts.clear()
    this.#crashes.clear()
  }

  #count(): number {
    const beforeMs = this.#world.clock.nowMs() - FINISHING_UNCOUNTED_MS
    const lasting = Array.from(this.#finishing.values()).filter((leftMs) => leftMs < beforeMs)
    return this.#hosts.size + this.#starting.size + lasting.length
  }

  /** An application whose worker was closed may still be saving. */
  async #startAfterOld(id: WorkerId, generation: number): Promise<HostProcess> {
    const name = formatWorkerId(id)
    for (const host of this.#finishing.keys()) {
      if (formatWorkerId(host.onlyWorker!) === name && this.#init.stopsFirst(host)) await host.ended
    }
    return this.#start(id, generation)
  }

  async #start(id: WorkerId, generation: number): Promise<HostProcess> {
    const name = formatWorkerId(id)
    if ((this.#crashes.get(name)?.untilMs ?? 0) > this.#world.clock.nowMs()) {
      throw new AriesError(
        'ARIES_E_NO_TARGET',
        `the host process of ${name} has just crashed; try again`,
      )
    }
    const host = await this.#init.start(id, generation)
    this.#hosts.set(name, host)
    this.#unused.set(
      host,
      this.#world.clock.after(ARRIVAL_TIMEOUT_MS, () => this.left(host)),
    )
    return host
  }

  /** Drops old entries: a client that chooses keys could fill the map. */
  #forgetOldCrashes(): void {
    const nowMs = this.#world.clock.nowMs()
    for (const [name, { untilMs }] of this.#crashes) {
      if (untilMs + CRASH_KEPT_MS < nowMs) this.#crashes.delete(name)
    }
  }

  #forget(host: HostProcess): void {
    const name = host.onlyWorker && formatWorkerId(host.onlyWorker)
    if (name === undefined || this.#hosts.get(name) !== host) return
    this.#hosts.delete(name)
    if (host.retiring) this.#crashes.delete(name)
  }
}
