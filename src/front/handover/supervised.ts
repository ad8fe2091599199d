/** The side of a process whose parent is the keeper of `aries front --supervise`. */
import { EventEmitter, on, once } from 'node:events'
import { fstatSync } from 'node:fs'
import { Socket } from 'node:net'
import { deserialize, serialize } from 'node:v8'
import { VERSION } from '../../base/version.ts'
import type { Config } from '../../config/schema.ts'
import type { ListeningSocket } from '../listeners/inherited.ts'
import { tellParent, unpack } from './channel.ts'
import { type FromPredecessor, type Inheritance, KEEPER_FD } from './handover.ts'
import {
  BEAT_MS,
  BUSY_MS_MAX,
  type FromKeeper,
  SUPERVISOR_ENV,
  type ToKeeper,
} from './supervision.ts'

export const IS_SUPERVISED = SUPERVISOR_ENV in process.env && process.send !== undefined
/** More would make the keeper large. The others are read from their files after a crash. */
const CERTIFICATES_MAX = 100
/** Stands for the front itself among the draining upstreams, because a running keeper of 0.7.0 to 0.9.0 keeps only that list. */
const FRONT_DRAIN = { url: 'front', boundMs: 0 }
/** A keeper that is stopped or starved holds up a reload for no longer than this. */
const KEEPER_TIMEOUT_MS = 5_000

interface State {
  readonly config: Config
  readonly certificates: NonNullable<Inheritance['certificates']>
}

/** What the keeper has of a process that has died. It is empty at the first start. */
export type Recovery = Inheritance & { readonly config?: Config; readonly isDrained: boolean }

export async function recover(): Promise<Recovery> {
  void send({ type: 'recover' })
  const [reply] = await once(process, 'message')
  const { state, sockets, draining } = unpack<Extract<FromKeeper, { type: 'recovery' }>>(reply)
  const upstreams = draining.filter(({ url }) => url !== FRONT_DRAIN.url)
  return {
    sockets,
    draining: upstreams,
    isDrained: upstreams.length < draining.length,
    members: [],
    // Servers may have changed their roles since the crash, so each waits for a check.
    checked: [],
    unhealthy: [],
    ...(state && readState(state)),
  }
}

/** Undefined if another release has been installed meanwhile, or an older Node that cannot read the state. */
function readState(bytes: Uint8Array): State | undefined {
  try {
    const [version, state] = deserialize(bytes) as [string, State]
    return version === VERSION ? state : undefined
  } catch {
    return undefined
  }
}

interface HeartbeatDeps {
  /** Stays pending while a shard hangs. */
  readonly sockets: () => Promise<readonly ListeningSocket[]>
  /** For how long the shards have been applying a configuration; undefined if they are not. */
  readonly configuringMs: () => number | undefined
  readonly draining: () => Inheritance['draining']
  /** Whether the front itself is drained. */
  readonly isDrained: () => boolean
}

/** Tells the keeper that this process serves, and gives it what the next one needs. */
export class Heartbeat {
  readonly #deps: HeartbeatDeps
  /** By descriptor. They are never closed, because the descriptors belong to the shards. */
  readonly #handles = new Map<number, unknown>()
  #sentSockets: string | undefined
  /** The keys of the listeners that the shards are about to close. */
  #closing: readonly string[] = []
  #timer: NodeJS.Timeout | undefined
  #isStopped = false

  constructor(deps: HeartbeatDeps) {
    this.#deps = deps
    // A socket makes the descriptor non-blocking, so no shard waits for a keeper that does not read its pulses.
    new Socket({ fd: KEEPER_FD, readable: false, writable: false }).unref()
  }

  /** Call it whenever a configuration has taken effect. The first call starts the beats. */
  async keep({ config, certificates }: State): Promise<void> {
    const state: State = { config, certificates: certificates.slice(0, CERTIFICATES_MAX) }
    this.#timer ??= setInterval(() => void this.#beat(), BEAT_MS).unref()
    await this.#beat()
    await send({ type: 'state', state: serialize([VERSION, state]) })
  }

  /**
   * Runs `close` when the keeper has closed its sockets of these listeners. Otherwise the system would go on queuing
   * clients at those sockets, which nobody accepts, although another listener has their port.
   */
  async closeListeners(keys: readonly string[], close: () => Promise<void>): Promise<void> {
    if (keys.length === 0 || this.#timer === undefined) return close()
    this.#closing = keys
    try {
      await this.#beat()
      await untilKeeperHasRead()
      await close()
    } finally {
      this.#closing = []
    }
  }

  /** Sends a beat without asking the shards. Call it when a drain begins or ends, so that no crash can undo that. */
  beatNow(): void {
    if (this.#timer === undefined || this.#isStopped) return
    const { draining, isDrained } = this.#deps
    void send({ type: 'beat', draining: [...draining(), ...(isDrained() ? [FRONT_DRAIN] : [])] })
  }

  /** `isFinal`: the front ends, so the keeper closes its sockets and starts no other process. */
  stop(isFinal: boolean): void {
    this.#isStopped = true
    clearInterval(this.#timer)
    if (isFinal) void send({ type: 'stopping' })
  }

  async #beat(): Promise<void> {
    // Shards respond to nothing while they compile many routes. A new process would have the same work.
    if ((this.#deps.configuringMs() ?? BUSY_MS_MAX) < BUSY_MS_MAX) this.beatNow()
    const sockets = await this.#deps.sockets()
    if (this.#isStopped) return
    try {
      this.#sendSockets(sockets.filter(({ listener }) => !this.#closing.includes(listener)))
    } catch {
      // A shard has just closed one of them. The next beat has the new list.
    }
    this.beatNow()
  }

  #sendSockets(sockets: readonly ListeningSocket[]): void {
    // The inode tells a new socket from a closed one with the same descriptor.
    const key = JSON.stringify(sockets.map((socket) => [socket, fstatSync(socket.fd).ino]))
    if (key === this.#sentSockets) return
    for (const { fd } of sockets) {
      if (this.#handles.has(fd)) continue
      const socket = new Socket({ fd, readable: false, writable: false })
      this.#handles.set(fd, (socket as unknown as { _handle: unknown })._handle)
    }
    for (const socket of sockets)
      void send({ type: 'socket', socket }, this.#handles.get(socket.fd))
    void send({ type: 'sockets' })
    this.#sentSockets = key
  }
}

/** A successor that the keeper starts, with the methods and events of a child process. */
export class SupervisedSuccessor extends EventEmitter {
  pid: number | undefined
  exitCode: number | null = null
  signalCode: NodeJS.Signals | null = null

  constructor() {
    super()
    const onMessage = (message: unknown): void => {
      const told = unpack<FromKeeper>(message)
      if (told.type === 'from-successor') {
        this.pid = told.pid
        this.emit('message', told.message)
      } else if (told.type === 'successor-ended') {
        process.off('message', onMessage)
        this.exitCode = told.code
        this.signalCode = told.signal
        this.emit('exit')
      }
    }
    process.on('message', onMessage)
    void send({ type: 'start-successor' })
  }

  send(message: FromPredecessor): void {
    void send({ type: 'to-successor', message })
  }

  kill(): void {
    void send({ type: 'kill-successor' })
  }
}

/** Resolves when the keeper has handled all earlier messages. A running keeper of 0.7.0 to 0.9.0 answers no other question than `recover`. */
async function untilKeeperHasRead(): Promise<void> {
  const signal = AbortSignal.timeout(KEEPER_TIMEOUT_MS)
  void send({ type: 'recover' })
  try {
    for await (const [reply] of on(process, 'message', { signal, close: ['disconnect'] })) {
      if ((reply as FromKeeper).type === 'recovery') return
    }
  } catch (error) {
    if (!signal.aborted) throw error
  }
}

/** Resolves also if the keeper has ended, which stops this process. */
function send(message: ToKeeper, handle?: unknown): Promise<void> {
  return tellParent(message, handle)
}
