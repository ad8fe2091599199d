/**
 * The target of a move, as a pure state machine: `(state, event) → effects`.
 *
 *   idle → admit → copy → (migrate →) claim → over
 *
 * Until the fence it only collects the state. If anything fails before the claim, it discards that
 * state. After the claim it continues even without the source, because the claim is authoritative.
 * Before the claim it runs no code of the worker, except `migrate` when the class is newer here. If
 * `migrate` throws, the worker must stay at the source.
 */
import { isOlder, versionText } from '../../../store/class-version.ts'
import type { Changes } from '../../../worker/state.ts'
import type { FileProof } from '../../worker/sql/shared-file.ts'
import type {
  CarriedSessions,
  ClaimOutcome,
  Failure,
  Fence,
  ToSource,
  ToTarget,
} from './messages.ts'
import { Replica } from './replica.ts'

const CLAIM_RETRY_MS = 100

interface TargetInit {
  readonly node: string
  /** Id of this host process. The source may be another process of the same node. */
  readonly host: number
  /** Maximum time from PREPARE to the fence for a state of that size, which is the time that the source may take. */
  readonly limitMs: (bytes: number) => number
}

type TargetPhase = 'idle' | 'admit' | 'copy' | 'migrate' | 'claim' | 'over'

/** A state that `migrate` has upgraded to the version of the class here. */
interface Migrated {
  readonly sections: ReadonlyMap<string, Uint8Array>
  /** The differences from the received state. They become the first record of the new owner. */
  readonly changes: Changes
}

export type TargetEvent =
  | { readonly type: 'message'; readonly message: ToTarget }
  /** `refusal`: why there is no room for the worker, or its class does not load. */
  | {
      readonly type: 'admitted'
      readonly refusal: string | undefined
      /** Version of the class here. */
      readonly classVersion: number
      /** Collects the state. */
      readonly sections?: Map<string, Uint8Array> | undefined
      /** This host can read the files of the source. */
      readonly readsFiles?: boolean
    }
  | { readonly type: 'migrated'; readonly migrated: Migrated }
  /** The state cannot be migrated, or kept here. */
  | { readonly type: 'failed'; readonly failure: Failure }
  | { readonly type: 'link-lost' }
  | { readonly type: 'timer' }
  | { readonly type: 'claimed'; readonly outcome: ClaimOutcome }

export type TargetEffect =
  | {
      readonly do: 'admit'
      readonly worker: string
      readonly from: string
      readonly stateBytes: number
      readonly proof: FileProof | undefined
    }
  | { readonly do: 'send'; readonly message: ToSource }
  /** Run `migrate` on the received state, which has the older version `from`. */
  | {
      readonly do: 'migrate'
      readonly from: number
      readonly sections: ReadonlyMap<string, Uint8Array>
    }
  | { readonly do: 'claim'; readonly fromEpoch: number }
  /** Tell the control loop that the worker is here. */
  | { readonly do: 'announce'; readonly epoch: number }
  /**
   * This node owns the worker: open it. `sections` undefined: the received state is not that of the
   * store, so load it from there.
   */
  | {
      readonly do: 'open'
      readonly epoch: number
      readonly seq: number
      readonly sections: ReadonlyMap<string, Uint8Array> | undefined
      /** Version of the state in the store. */
      readonly version: number
      /** Changes by `migrate` that are in `sections` but not in the store. */
      readonly migrated: Changes | undefined
      readonly sessions: CarriedSessions
      readonly past: Fence['past']
    }
  /** Replaces the timer. Undefined: only cancels it. */
  | { readonly do: 'timer'; readonly delayMs: number | undefined }
  /** `why` undefined: the move succeeded. */
  | { readonly do: 'end'; readonly why: string | undefined }

export class Target {
  readonly #init: TargetInit
  #replica = new Replica()
  #phase: TargetPhase = 'idle'
  #epoch = 0
  /** Version of the state according to PREPARE. */
  #version = 0
  #classVersion = 0
  #fence: Fence | undefined
  #migrated: Migrated | undefined
  #claimBeganMs = 0

  constructor(init: TargetInit) {
    this.#init = init
  }

  get phase(): TargetPhase {
    return this.#phase
  }

  handle(event: TargetEvent, nowMs: number): TargetEffect[] {
    if (this.#phase === 'over') return []
    switch (event.type) {
      case 'message':
        return this.#onMessage(event.message, nowMs)
      case 'admitted':
        return this.#phase === 'admit' ? this.#admitted(event) : []
      case 'migrated':
        if (this.#phase !== 'migrate') return []
        this.#migrated = event.migrated
        return this.#claim(nowMs)
      case 'failed':
        return this.#phase === 'claim' ? [] : this.#fail(event.failure)
      case 'link-lost':
        return this.#phase === 'claim'
          ? []
          : this.#end('the connection to the source node was lost')
      case 'timer':
        if (this.#phase === 'claim') return [{ do: 'claim', fromEpoch: this.#epoch }]
        return this.#fail({ why: 'the move took too long' })
      case 'claimed':
        return this.#phase === 'claim' ? this.#claimed(event.outcome, nowMs) : []
    }
  }

  #onMessage(message: ToTarget, nowMs: number): TargetEffect[] {
    if (message.type === 'prepare') return this.#phase === 'idle' ? this.#prepare(message) : []
    if (message.type === 'abort') return this.#phase === 'claim' ? [] : this.#end(message.why)
    if (this.#phase !== 'copy') return []
    switch (message.type) {
      case 'sections':
      case 'changes':
        this.#replica.apply(message)
        return []
      case 'database':
        // It is in `sections` already.
        return []
      case 'probe':
        return [send({ type: 'applied', n: message.n })]
      case 'fence':
        return this.#fenced(message, nowMs)
    }
  }

  #prepare(prepare: Extract<ToTarget, { type: 'prepare' }>) {
    const { worker, from, epoch, stateBytes, bytes, version, proof } = prepare
    this.#phase = 'admit'
    this.#epoch = epoch
    this.#version = version
    return [
      { do: 'timer', delayMs: this.#init.limitMs(bytes) },
      { do: 'admit', worker, from, stateBytes, proof },
    ] satisfies TargetEffect[]
  }

  #admitted(event: Extract<TargetEvent, { type: 'admitted' }>): TargetEffect[] {
    this.#classVersion = event.classVersion
    this.#replica = new Replica(event.sections)
    const failure =
      event.refusal === undefined ? this.#olderClassFailure(this.#version) : { why: event.refusal }
    if (failure) return [send({ type: 'refused', ...failure }), ...this.#end(failure.why)]
    this.#phase = 'copy'
    const { classVersion, readsFiles } = event
    return [
      send({
        type: 'prepared',
        classVersion,
        ...(readsFiles && { readsFiles }),
      }),
    ]
  }

  #fenced(fence: Fence, nowMs: number): TargetEffect[] {
    if (fence.whole) this.#replica.apply({ seq: fence.seq, set: fence.whole })
    if (!this.#replica.equals(fence)) {
      return this.#fail({
        why: 'the copy of the state on the target node differs from the state of the worker (digest)',
      })
    }
    const older = this.#olderClassFailure(fence.version)
    if (older) return this.#fail(older)
    this.#fence = fence
    if (fence.version === 0 || fence.version === this.#classVersion) return this.#claim(nowMs)
    this.#phase = 'migrate'
    return [{ do: 'migrate', from: fence.version, sections: this.#replica.sections }]
  }

  /** The failure if a newer version of the class wrote the state. The class here cannot read it. */
  #olderClassFailure(version: number): Failure | undefined {
    if (!isOlder(this.#classVersion, version)) return undefined
    const why = `the state has version ${versionText(version)}, but the class on ${this.#init.node} has version ${versionText(this.#classVersion)}`
    return { why, code: 'ARIES_E_CLASS_OLDER' }
  }

  #claim(nowMs: number): TargetEffect[] {
    this.#phase = 'claim'
    this.#claimBeganMs = nowMs
    return [
      { do: 'timer', delayMs: undefined },
      { do: 'claim', fromEpoch: this.#epoch },
    ]
  }

  #claimed(outcome: ClaimOutcome, nowMs: number): TargetEffect[] {
    const fence = this.#fence!
    if (outcome.ok) return this.#open(outcome.epoch, outcome.seq === fence.seq, nowMs)
    switch (outcome.why) {
      case 'unknown':
        return [{ do: 'timer', delayMs: CLAIM_RETRY_MS }]
      case 'fenced':
        return this.#fail({ why: 'the target node has lost its lease in the store' })
      case 'conflict': {
        // An earlier claim by this host may have been applied although its response was lost. The
        // node may even have opened the worker since then and run turns.
        const isOurs = outcome.node === this.#init.node && outcome.host === this.#init.host
        if (isOurs && outcome.epoch === this.#epoch + 1) {
          return this.#open(outcome.epoch, outcome.seq === fence.seq, nowMs)
        }
        return this.#fail({
          why: `the owner changed during the move: ${outcome.node} owns the worker under epoch ${outcome.epoch}`,
        })
      }
    }
  }

  #open(epoch: number, isWhole: boolean, nowMs: number): TargetEffect[] {
    const { seq, version, sessions, past } = this.#fence!
    const sections = isWhole ? (this.#migrated?.sections ?? this.#replica.sections) : undefined
    const migrated = this.#migrated?.changes
    return [
      // Before the move ends at the source, so that some node lists the worker.
      { do: 'announce', epoch },
      // Sent early, so that the source hands over while this node opens the worker.
      send({ type: 'committed', epoch, commitMs: nowMs - this.#claimBeganMs }),
      { do: 'open', epoch, seq, sections, version, migrated, sessions, past },
      ...this.#end(undefined),
    ]
  }

  #fail(failure: Failure): TargetEffect[] {
    return [send({ type: 'failed', ...failure }), ...this.#end(failure.why)]
  }

  #end(why: string | undefined): TargetEffect[] {
    this.#phase = 'over'
    return [
      { do: 'timer', delayMs: undefined },
      { do: 'end', why },
    ]
  }
}

function send(message: ToSource): TargetEffect {
  return { do: 'send', message }
}
