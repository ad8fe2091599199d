import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import type { Logger } from '../base/log.ts'
import type { GoneReason, OwnedWorker } from '../host/control/control-loop.ts'
import type { OwnerAddress } from '../wire/headers.ts'
import type { Admission } from './admission.ts'
import type { Ownership } from './ownership/ownership.ts'
import type { Affinities } from './placement/affinities.ts'
import type { Placer } from './placement/placer.ts'
import type { HostProcess } from './processes/host-process.ts'
import type { Hosts } from './processes/hosts.ts'
import type { OpenWorkers } from './processes/open-workers.ts'

/**
 * When a host process is killed sooner than this, one of its workers may be the cause, for example because it filled
 * the memory. The workers are then not opened before a request needs them, or they might end one process after another.
 */
export const SUSPICIOUS_RUN_MS = 5_000

interface WorkerTrackerDeps {
  readonly node: string
  readonly open: OpenWorkers
  readonly hosts: Hosts
  readonly placer: Placer
  readonly affinities: Affinities
  readonly admission: Admission
  readonly ownership: Ownership
  readonly log: Logger
}

/** Decides what follows when a host process has claimed workers, when one leaves it, and when it ends. */
export class WorkerTracker {
  readonly #deps: WorkerTrackerDeps

  constructor(deps: WorkerTrackerDeps) {
    this.#deps = deps
  }

  onWorkersClaimed(host: HostProcess, workers: readonly OwnedWorker[]): void {
    const { open, placer } = this.#deps
    const decision = placer.decidedByFront(workers[0]!.id)
    for (const { id, epoch } of workers) {
      open.opened(host, id, epoch)
      placer.remember(id, decision)
    }
  }

  /** `owner`: where the worker is now, if the host knows that. */
  onWorkerLeft(
    host: HostProcess,
    id: WorkerId,
    owner: OwnerAddress | undefined,
    why: GoneReason,
  ): void {
    const { node, open, hosts, affinities, log } = this.#deps
    log.debug({ worker: formatWorkerId(id), why }, 'gone')
    open.gone(host, id, why === 'store')
    if (!owner) return
    affinities.moved(id, owner.node)
    // The worker moved into another process of this node, which is about to report the same.
    const nextHost = owner.node === node ? hosts.atPort(owner.port) : undefined
    if (nextHost) open.opened(nextHost, id, owner.epoch)
  }

  /** Opens its busy workers again, unless they may have ended it. */
  onHostEnded(host: HostProcess, ranMs: number): void {
    const { open, admission, ownership } = this.#deps
    const lostWorkers = open.openIn(host)
    open.down(host)
    const isToBlame = host.crashed || ranMs < SUSPICIOUS_RUN_MS
    if (host.retiring || isToBlame || admission.stopping) return
    ownership.reopen(lostWorkers.filter(({ id }) => host.workers.isBusy(formatWorkerId(id))))
  }
}
