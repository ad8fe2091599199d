import { AriesError, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Clock } from '../../base/world.ts'
import { RECORD_BYTES_MAX } from '../../store/arguments.ts'
import {
  type Checkpoint,
  CheckpointReader,
  encodeCheckpoint,
  SectionSpool,
} from '../../store/checkpoint.ts'
import { isOlder, splitVersion, versionText } from '../../store/class-version.ts'
import { FROZEN_SECTION } from '../../store/sections.ts'
import type { ClaimRequest, OwnerRecord, Section, Store } from '../../store/store.ts'
import type { Peers } from '../../wire/peers.ts'
import type { RecoverReport } from '../../wire/rpc.ts'
import type { Changes } from '../../worker/state.ts'
import type { Placer } from '../placement/placer.ts'
import type { Hosts } from '../processes/hosts.ts'
import type { OpenWorkers } from '../processes/open-workers.ts'
import type { Ownership } from './ownership.ts'
import type { ScheduledWorkers } from './scheduled-workers.ts'
import { noTarget } from './search.ts'

/** Size of the records of a large state. */
const PART_BYTES = 16 * 1024 * 1024

interface RecoveryDeps {
  readonly store: Store
  readonly ownership: Ownership
  readonly open: OpenWorkers
  readonly hosts: Hosts
  readonly peers: Peers
  readonly placer: Placer
  readonly scheduled: Pick<ScheduledWorkers, 'reopen'>
}

interface RecoveryInit {
  readonly node: string
  /** 0 while this node may own no workers. */
  readonly incarnation: () => number
  /** Why this node accepts no workers now. Undefined: it does. */
  readonly refusal: () => string | undefined
}

/** Copies committed worker states out of the store and back into it. */
export class Recovery {
  readonly #deps: RecoveryDeps
  readonly #init: RecoveryInit

  constructor(deps: RecoveryDeps, init: RecoveryInit) {
    this.#deps = deps
    this.#init = init
  }

  /** The checkpoint of a worker as of its last committed turn. Throws `ARIES_E_WORKER_UNKNOWN`. */
  async *checkpoint(id: WorkerId, takenAt: string): AsyncGenerator<Uint8Array> {
    let spool: SectionSpool | undefined
    try {
      const loaded = await this.#deps.store.load(id, async () => {
        spool?.close()
        spool = new SectionSpool()
        return spool
      })
      if (loaded) {
        yield* encodeCheckpoint(id, loaded, takenAt, spool)
        return
      }
    } finally {
      spool?.close()
    }
    throw new AriesError('ARIES_E_WORKER_UNKNOWN', `the store has no worker ${formatWorkerId(id)}`)
  }

  /**
   * Makes `saved` the state of the worker under a new epoch, so that a previous owner can no longer
   * write. Throws `ARIES_E_WORKER_EXISTS` when the worker has a state and `replace` is not set.
   */
  async recover(id: WorkerId, saved: Checkpoint, replace: boolean): Promise<RecoverReport> {
    const { store, ownership, hosts } = this.#deps
    const incarnation = this.#init.incarnation()
    const host = await hosts.hostFor(id)
    const refusal = this.#init.refusal()
    if (incarnation === 0 || !host || refusal) {
      throw noTarget(refusal ?? `node ${this.#init.node} is not ready; \`aries status\` says why`)
    }
    if (isOlder(await host.classVersion(id.class), saved.version)) {
      throw new AriesError(
        'ARIES_E_CLASS_OLDER',
        `the checkpoint was written by version ${versionText(saved.version)} of its class, which is newer than the class on ${this.#init.node}; deploy the newer class first`,
      )
    }
    let before: OwnerRecord | undefined
    const epoch = await ownership.whileClosed(id, async () => {
      before = await store.owner(id)
      if (before && before.seq > 0 && !replace) {
        throw new AriesError(
          'ARIES_E_WORKER_EXISTS',
          `${formatWorkerId(id)} already has a state; use --replace to overwrite it with the checkpoint`,
        )
      }
      const fromEpoch = before?.epoch ?? 0
      return this.#write(id, saved, { incarnation, fromEpoch })
    })
    const { placer } = this.#deps
    placer.remember(id, placer.decided(id, this.#init.node, 'operator'))
    const untold = before && (await this.#forgetAtOwner(before, epoch))
    this.#deps.scheduled.reopen(id)
    const { version } = splitVersion(saved.version)
    return { ...id, seq: saved.seq, version, epoch, ...(untold ? { untold } : {}) }
  }

  /** Drops the worker if it is open on this node under an older epoch. */
  async forget(id: WorkerId, epoch: number): Promise<void> {
    const { ownership, open, hosts } = this.#deps
    await ownership.whileClosed(id, async () => {
      const host = open.get(id)?.host
      // A process may have claimed it a moment ago.
      const mayHaveIt = host ? [host] : hosts.serving
      await Promise.all(mayHaveIt.map((each) => each.call('forget', { id, epoch })))
    })
  }

  /** Claims the worker and writes its state. Returns the new epoch. */
  async #write(
    id: WorkerId,
    saved: Checkpoint,
    by: Pick<ClaimRequest, 'incarnation' | 'fromEpoch'>,
  ): Promise<number> {
    const { store, open } = this.#deps
    const { node } = this.#init
    // The mode is not `takeover`, because the owner may be alive. The claim names no host process:
    // one that has just received the worker by a move would take this claim for its own, and
    // continue with the state that is being replaced.
    const claim = await store.claim({ id, node, ...by, host: 0, mode: 'handover' })
    if (!claim.ok) throw changedHands(id)
    const { epoch } = claim
    // Until the result of the commit is known, the worker must not continue under this epoch.
    open.retireEpoch(id, epoch)
    const before = await this.#namesOf(id)
    let seq = claim.seq
    for (const changes of changesTo(saved, before)) {
      seq++
      const record = { id, epoch, seq, ...changes, version: saved.version }
      const [result] = await store
        .commit(node, by.incarnation, [record])
        .catch((error: unknown) => {
          throw seq === claim.seq + 1 ? error : interrupted(id, error)
        })
      if (result !== 'ok') throw changedHands(id)
    }
    return epoch
  }

  async #namesOf(id: WorkerId): Promise<ReadonlySet<string>> {
    const names = new Set<string>()
    const sink = { set: (name: string) => names.add(name) }
    const loaded = await this.#deps.store.load(id, async () => sink)
    for (const { name } of loaded?.sections ?? []) names.add(name)
    return names
  }

  /** Has the previous owner drop the open worker. Returns the node's id when it does not answer. */
  async #forgetAtOwner(before: OwnerRecord, epoch: number): Promise<string | undefined> {
    const { node, ownerActive, id } = before
    if (!ownerActive) return undefined
    try {
      if (node === this.#init.node) await this.forget(id, epoch)
      else await this.#deps.peers.call(node, 'forget', { ...id, epoch })
      return undefined
    } catch {
      return node
    }
  }
}

/**
 * The records that replace a state, whose sections have these names. One is enough for most states. The worker is frozen
 * while there are more to come, so no request sees a part of the state.
 */
export function* changesTo(
  { sections, bytes }: Pick<Checkpoint, 'sections' | 'bytes'>,
  before: ReadonlySet<string>,
): Generator<Changes> {
  const remove = new Set(before)
  remove.delete(FROZEN_SECTION)
  if (bytes <= RECORD_BYTES_MAX) {
    const set = [...sections]
    for (const { name } of set) remove.delete(name)
    yield { set, remove: [...remove] }
    return
  }
  yield { set: [{ name: FROZEN_SECTION, value: new Uint8Array() }], remove: [...remove] }
  let set: Section[] = []
  let setBytes = 0
  for (const section of sections) {
    set.push(section)
    setBytes += section.value.length
    if (setBytes < PART_BYTES) continue
    yield { set, remove: [] }
    set = []
    setBytes = 0
  }
  yield { set, remove: before.has(FROZEN_SECTION) ? [] : [FROZEN_SECTION] }
}

/** The transfers of `GET /checkpoint/<class>/<key>` and `POST /recover/<class>/<key>`. */
export interface RpcFiles {
  /** The pieces of the file. */
  readonly checkpoint: (id: WorkerId) => AsyncIterator<Uint8Array>
  readonly recover: (
    id: WorkerId,
    file: AsyncIterable<Uint8Array>,
    replace: boolean,
  ) => Promise<RecoverReport>
}

/** The checkpoint endpoints of the data port. */
export function recoveryFiles(recovery: Recovery, clock: Clock): RpcFiles {
  return {
    checkpoint: (id) => recovery.checkpoint(id, new Date(clock.wallMs()).toISOString()),
    recover: async (id, file, replace) => {
      const reader = new CheckpointReader()
      try {
        for await (const piece of file) reader.push(piece)
        return await recovery.recover(id, reader.finish(), replace)
      } finally {
        reader.close()
      }
    },
  }
}

function interrupted(id: WorkerId, error: unknown): AriesError {
  const { code, message } = toAriesError(error)
  return new AriesError(
    code,
    `${message}; ${formatWorkerId(id)} has only a part of the checkpoint and stays frozen: recover it again with --replace`,
  )
}

function changedHands(id: WorkerId): AriesError {
  return new AriesError(
    'ARIES_E_FENCED',
    `${formatWorkerId(id)} got a new owner at the same moment; nothing was written, so try again`,
  )
}
