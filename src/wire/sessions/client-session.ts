import type { Duplex } from 'node:stream'
import type { AriesError } from '../../base/errors.ts'
import { formatWorkerId, type WorkerId } from '../../base/identity.ts'
import { hashText } from '../../base/rendezvous.ts'
import { cachedNowMs } from '../../net/time.ts'
import type { Sample, Sampler } from '../../sickness/sampler.ts'
import { HEADER, type HostAddress, type OwnerAddress } from '../headers.ts'
import type { Links } from '../links.ts'
import type { OwnerSearch } from '../owner-search.ts'
import { LostAttempts } from '../repeating.ts'
import type { Resume } from './resumable.ts'
import {
  type Frame,
  FrameBatch,
  FrameDecoder,
  type PingListener,
  type PlainAnswer,
  type SessionId,
} from './session-frames.ts'

export interface ClientEnd {
  /** What carries it, if it is a client of a front. */
  readonly socket?: Duplex
  /** Bytes that wait to be written to the client. */
  readonly bufferedBytes: number
  /** With close codes, the client can distinguish a restart from an end. */
  readonly receivesCloseCodes: boolean
  /** The client has sent its own close code. `closed` follows. */
  readonly isLeaving?: boolean
  /** `written`: called when the data has been written, unless the client has disconnected. */
  send(data: string | Uint8Array, written: () => void): void
  setReading(reads: boolean): void
  /** Closes the connection; 1006 destroys it. */
  close(code: number, reason: string): void
  /** Reports that the worker has handled all messages of the client up to `n`. */
  acknowledge?(n: number): void
  /** Reports that the session has ended after the client disconnected. */
  ended?(): void
  /** Passes the client's pings and pongs to `listener` from now on. */
  relayPings?(listener: PingListener): void
  /** Allowed after `relayPings`. */
  ping?(data: Uint8Array): void
}

export interface ClientHandlers {
  readonly data: (data: string | Uint8Array) => void
  readonly closed: (code: number, reason: string) => void
}

export interface Acceptance {
  /** The subprotocol. Empty with `headers`: none. Empty without `headers`: the first that the client offers. */
  readonly protocol: string
  /** Headers that the worker adds to the response. */
  readonly headers: PlainAnswer['headers'] | undefined
  readonly node: string
  readonly sid: SessionId
  /** The client resumes an earlier session. */
  readonly resumes: boolean
}

export interface Refusal {
  readonly node: string
  /** The worker's own response, which replaces the error. */
  readonly answer?: PlainAnswer | undefined
  /** The worker's exception in MessagePack. Only for calls. */
  readonly thrown?: Uint8Array | undefined
}

/** A client whose session is not accepted or refused yet. */
export interface Opening {
  /** The request that is sent to the host. */
  readonly request: Pick<
    Extract<Frame, { type: 'open' }>,
    'url' | 'headers' | 'tcp' | 'secret' | 'isCall'
  >
  /** The earlier session that the client wants to resume. */
  readonly resume?: Resume | undefined
  /** Returns undefined if the client has disconnected. */
  accept(handlers: ClientHandlers, by: Acceptance): ClientEnd | undefined
  refuse(status: number, error: AriesError, by: Refusal): void
}

interface HostSessionLinkInit {
  readonly links: Links
  readonly to: HostAddress
  readonly hello: Extract<Frame, { type: 'hello' }>
  readonly connectTimeoutMs: number
  readonly sampler?: Sampler | undefined
  readonly onFrame: (link: HostSessionLink, frame: Frame) => void
  readonly onClosed: (link: HostSessionLink, why: string) => void
}

/** Backpressure: above this many unsent bytes to a host, reading from its clients is paused. */
const CONGESTED_BYTES = 8 * 1024 * 1024

/** Carries the frames of all sessions of this shard with one host. */
export class HostSessionLink {
  readonly node: string
  readonly sampler: Sampler | undefined
  readonly sessions = new Set<ClientSession>()
  /** Gossip found the node dead. */
  isDown = false
  readonly #init: HostSessionLinkInit
  readonly #cancelConnect: () => void
  readonly #decoder = new FrameDecoder()
  #stream: Duplex | undefined
  /** Frames to send. They are kept until the link is open. */
  readonly #unsent = new FrameBatch(() => this.#flush())
  #closed = false
  /** By the session of their question: see `whenAnswered`. */
  readonly #waiting = new Map<SessionId, () => void>()

  constructor(init: HostSessionLinkInit) {
    const { links, to, connectTimeoutMs: timeoutMs } = init
    this.node = to.node
    this.sampler = init.sampler
    this.#init = init
    this.send(init.hello)
    const options = {
      ownConnection: false,
      protocol: 'aries-session',
      lines: `${HEADER.data}: 1\r\n`,
      timeoutMs,
    }
    this.#cancelConnect = links.reach(to, options, {
      opened: (stream) => this.#open(stream),
      failed: ({ message }) => this.destroy(message),
    })
  }

  /** Whether the link was ever connected. */
  get wasOpen(): boolean {
    return this.#stream !== undefined
  }

  get isCongested(): boolean {
    return this.#unsent.bytes + (this.#stream?.writableLength ?? 0) > CONGESTED_BYTES
  }

  send(frame: Frame): void {
    if (!this.#closed) this.#unsent.add(frame)
  }

  acknowledge(sid: SessionId, n: number): void {
    this.#unsent.acknowledge(sid, n)
  }

  /** Resolves when the host has handled the frames so far, and all that it has sent before has arrived. */
  whenAnswered({ sid: other, worker }: ClientSession): Promise<void> {
    // A host refuses a session that does not exist at once.
    const sid = `?${other}`
    this.send({ type: 'attach', sid, worker, seen: 0 })
    return new Promise((resolve) => this.#waiting.set(sid, resolve))
  }

  /** Sends the remaining frames, then closes without calling `closed`. */
  end(): void {
    if (this.#closed) return
    this.#flush()
    this.#closed = true
    const stream = this.#stream
    if (stream === undefined) this.#cancelConnect()
    else stream.end(() => stream.destroy())
  }

  destroy(why: string): void {
    if (this.#closed) return
    this.#closed = true
    this.#cancelConnect()
    for (const resolve of this.#waiting.values()) resolve()
    this.#init.onClosed(this, why)
  }

  #open(stream: Duplex): void {
    this.#stream = stream
    stream
      .on('data', (chunk: Buffer) => this.#read(chunk))
      .on('error', (error) => this.destroy(error.message))
      .on('end', () => this.destroy('ended by the host'))
      .on('close', () => this.destroy('closed'))
      .on('drain', () => {
        for (const session of this.sessions) session.updateFlow()
      })
    this.#flush()
  }

  #read(chunk: Buffer): void {
    try {
      for (const frame of this.#decoder.push(chunk)) {
        if (this.#closed) return
        if (frame.type === 'refuse') {
          this.#waiting.get(frame.sid)?.()
          this.#waiting.delete(frame.sid)
        }
        this.#init.onFrame(this, frame)
      }
    } catch (thrown) {
      this.destroy(thrown instanceof Error ? thrown.message : String(thrown))
    }
  }

  #flush(): void {
    if (this.#stream === undefined || this.#closed) return
    const bytes = this.#unsent.take()
    if (bytes) this.#stream.write(bytes)
  }
}

/**
 * Backpressure: reading from a client pauses at this many unacknowledged messages or bytes. The
 * last read may have brought thousands of small messages more; they wait here. A single message
 * never pauses reading, because acknowledgements of `aries/client` may follow it.
 */
const UNACKED_MESSAGES_MAX = 1_024
const UNACKED_BYTES_MAX = 4 * 1024 * 1024
/**
 * Most unwritten bytes of a client, not counting the last message. Hosts keep less than this in
 * flight, so a client above the limit reads too slowly.
 */
const CLIENT_BYTES_MAX = 48 * 1024 * 1024

/**
 * The message of a resumable session gets this many times the usual attempts, because its client does not come back
 * afterwards. If another worker crashes the hosts, it is in quarantine by then.
 */
const RESUMABLE_FACTOR = 2
/** A larger message is slow on any network, so it is not sampled. */
const SAMPLED_BYTES_MAX = 65_536

/** All that another front needs to go on with a session. */
export interface MovedSession {
  readonly sid: SessionId
  readonly worker: string
  readonly owner: OwnerAddress | undefined
  /** The numbers of the host's last message, and of the last one that the client has for sure. */
  readonly received: number
  readonly written: number
  /** The number of the client's last message, and those up to it that the host has not acknowledged. */
  readonly lastMessage: number
  readonly unacked: readonly (string | Uint8Array)[]
}

interface InMessage {
  readonly n: number
  readonly data: string | Uint8Array
  readonly bytes: number
  /** Times the message until the host has acknowledged it. */
  readonly sample: Sample | undefined
}

/**
 * The session of a client. When the worker moves, it attaches to the new host, resends
 * unacknowledged messages and drops duplicates.
 */
export class ClientSession {
  sid: SessionId
  id: WorkerId
  /** `formatWorkerId` of the worker. */
  worker: string
  opening: Opening | undefined
  client: ClientEnd | undefined
  owner: OwnerAddress | undefined
  link: HostSessionLink | undefined
  /** Undefined while a host has the session. */
  search: OwnerSearch | undefined
  /** How the client disconnected. The host receives it after it has applied the earlier messages. */
  clientClose: readonly [code: number, reason: string] | undefined
  hasEnded = false
  /** The earlier session that the client wants to resume, until a host accepts it. */
  resume: Resume | undefined
  /** Whether the client can resume the session over another connection. */
  isResumable: boolean
  /** Its host was told that another front will attach. */
  isLeaving = false
  /** The hosts that were lost while they opened the session or handled message `#lostMessage`. */
  #lost: LostAttempts | undefined
  #lostMessage = 0
  #received = 0
  /** Number of the last message that was written to the client. The host may drop messages up to it. */
  #writtenToClient = 0
  #lastMessage = 0
  #unacked: InMessage[] = []
  #unackedBytes = 0
  /** How many of `#unacked` were sent to the present host. */
  #sentToHost = 0
  /** The present host has asked for pings and pongs. */
  #relaysPings = false

  constructor(sid: SessionId, id: WorkerId, opening: Opening) {
    this.sid = sid
    this.id = id
    this.worker = formatWorkerId(id)
    this.opening = opening
    this.resume = opening.resume
    this.isResumable = opening.request.secret !== undefined
    this.#received = this.#writtenToClient = this.resume?.seen ?? 0
    this.#lastMessage = this.resume?.done ?? 0
  }

  /** Begins a new session, because the one to resume has ended. */
  restart(sid: SessionId): void {
    this.sid = sid
    this.resume = undefined
    this.#received = this.#writtenToClient = this.#lastMessage = 0
  }

  /** All that was delivered must still reach a client that acknowledges nothing itself. */
  get moved(): MovedSession {
    const { sid, worker, owner } = this
    const received = this.#received
    const written = this.isResumable ? this.#writtenToClient : received
    const unacked = this.#unacked.map(({ data }) => data)
    return { sid, worker, owner, received, written, lastMessage: this.#lastMessage, unacked }
  }

  /** Goes on where another front has stopped. */
  continueFrom({ received, written, lastMessage, unacked }: MovedSession): void {
    this.#received = received
    this.#writtenToClient = written
    this.#lastMessage = lastMessage - unacked.length
    for (const data of unacked) this.take(data)
  }

  /** The client has the host's messages up to `n`. */
  written(n: number): void {
    this.#writtenToClient = n
    this.link?.acknowledge(this.sid, n)
  }

  /** Continues as another session. This one has had no message. */
  continueAs(sid: SessionId, id: WorkerId): void {
    this.sid = sid
    this.id = id
    this.worker = formatWorkerId(id)
  }

  /**
   * The close code for a client that disconnects before it is accepted. 1001 if it has no token yet, without which it
   * cannot resume the session.
   */
  get earlyCloseCode(): number {
    return this.isResumable && this.resume === undefined ? 1001 : 1006
  }

  get hasUnacked(): boolean {
    return this.#unacked.length > 0
  }

  /** Numbers a message of the client, sends it and keeps it until it is acknowledged. */
  take(data: string | Uint8Array): void {
    this.#lastMessage += 1
    const message = {
      n: this.#lastMessage,
      data,
      bytes: data.length,
      sample: this.#sample(data.length),
    }
    this.#unacked.push(message)
    this.#unackedBytes += message.bytes
    this.#sendToHost()
    this.updateFlow()
  }

  #sample(bytes: number): Sample | undefined {
    const sampler = this.link?.sampler
    if (!sampler?.isDue() || bytes > SAMPLED_BYTES_MAX) return undefined
    const work = { kind: `messages for ${this.id.class}`, unit: hashText(this.id.key) }
    return sampler.begin(work, cachedNowMs())
  }

  #sendToHost(): void {
    const { link, sid } = this
    if (link === undefined) return
    const count = Math.min(this.#unacked.length, UNACKED_MESSAGES_MAX)
    while (this.#sentToHost < count) {
      const { n, data } = this.#unacked[this.#sentToHost++]!
      link.send({ type: 'message', sid, n, data })
    }
  }

  /** The host has applied everything up to `n`. */
  acknowledged(n: number): void {
    this.client?.acknowledge?.(n)
    let count = 0
    while (count < this.#unacked.length && this.#unacked[count]!.n <= n) {
      const { bytes, sample } = this.#unacked[count]!
      this.#unackedBytes -= bytes
      sample?.end(cachedNowMs())
      count += 1
    }
    if (count === 0) return
    this.#unacked.splice(0, count)
    this.#sentToHost = Math.max(0, this.#sentToHost - count)
    this.#sendToHost()
    this.updateFlow()
  }

  /**
   * Delivers message `n` of the host. Returns false when an earlier one is missing, which a new
   * attach cannot repair.
   */
  deliver(n: number, data: string | Uint8Array): boolean {
    if (n > this.#received + 1) return false
    if (n === this.#received + 1) {
      this.#received = n
      this.client?.send(data, () => this.written(n))
    } else {
      this.link?.acknowledge(this.sid, this.#writtenToClient)
    }
    return true
  }

  relayPings(): void {
    this.#relaysPings = true
    this.client?.relayPings?.((type, data) => {
      if (this.#relaysPings) this.link?.send({ type, sid: this.sid, data })
    })
  }

  /** `bytes`: size of the last message. */
  isTooSlow(bytes: number): boolean {
    return (this.client?.bufferedBytes ?? 0) - bytes > CLIENT_BYTES_MAX
  }

  /** Opens or attaches the session over `link` and resends unacknowledged messages. */
  attach(link: HostSessionLink, owner: OwnerAddress): void {
    this.detach()
    this.link = link
    this.owner = owner
    this.#sentToHost = 0
    this.isLeaving = false
    link.sessions.add(this)
    const { sid, worker, opening, resume } = this
    if (opening !== undefined && resume) {
      link.send({ type: 'attach', sid, worker, seen: this.#received, secret: resume.secret })
      return
    }
    if (opening !== undefined) {
      link.send({ type: 'open', sid, worker, ...opening.request })
      return
    }
    link.send({ type: 'attach', sid, worker, seen: this.#received })
    if (this.#writtenToClient > 0) link.acknowledge(sid, this.#writtenToClient)
    this.#sendToHost()
    this.updateFlow()
  }

  /**
   * Whether another host may get the session after one was lost. False if too many were lost with
   * the same opening or message, which may have crashed them.
   */
  mayRetry(): boolean {
    const first = this.opening ? 0 : this.#unacked[0]?.n
    if (first === undefined || this.owner === undefined) return true
    if (first !== this.#lostMessage) this.#lost = undefined
    this.#lostMessage = first
    this.#lost ??= new LostAttempts(this.isResumable && !this.opening ? RESUMABLE_FACTOR : 1)
    this.#lost.add(`${this.owner.host}:${this.owner.port}`)
    return !this.#lost.areTooMany
  }

  detach(): void {
    // The further wait is not the fault of this host.
    for (const { sample } of this.#unacked) sample?.end(cachedNowMs())
    this.link?.sessions.delete(this)
    this.link = undefined
    this.#relaysPings = false
  }

  updateFlow(): void {
    const isFull =
      this.#unacked.length >= UNACKED_MESSAGES_MAX ||
      (this.#unackedBytes >= UNACKED_BYTES_MAX && this.#unacked.length > 1) ||
      this.link?.isCongested === true
    this.client?.setReading(!isFull)
  }
}
