import { MESSAGE_BYTES_MAX, type TcpClient } from '../../../wire/sessions/session-frames.ts'
import { type Bytes, copyBytes } from '../../../worker/bytes.ts'
import type { Worker, WorkerTcpSocket } from '../../../worker/worker.ts'
import { OutboundMessagesMail } from '../turns/internal-mail.ts'
import type { Output, Turn } from '../turns/turn.ts'
import type { CarriedTcp } from './carried.ts'
import { MESSAGE_BYTES } from './outbox.ts'
import { type SessionInit, type SessionWorker, WorkerSession } from './session.ts'

/** From this size on `write` returns false. `tcpDrain` is called when half of it is left. */
const HIGH_WATER_BYTES = 256 * 1024
const ABNORMAL_CLOSURE = 1006
const NORMAL_CLOSURE = 1000
/** Ends one direction. Other messages are never empty. */
const END_OF_STREAM = new Uint8Array()

export class TcpSession extends WorkerSession implements WorkerTcpSocket {
  readonly remoteAddress: string
  readonly localPort: number
  /** The worker has ended its side. */
  #isEnded = false
  /** `write` has returned false, and `tcpDrain` has not been called since. */
  #wantsDrain = false
  #isDrainWaiting = false
  /** Bytes written outside of turns that no turn has sent yet. */
  #queuedBytes = 0
  #turnOutput: TcpOutput | undefined

  constructor(init: SessionInit & TcpClient) {
    super(init)
    this.remoteAddress = init.remoteAddress
    this.localPort = init.localPort
  }

  static fromCarried(carried: CarriedTcp, worker: SessionWorker, nowMs: number): TcpSession {
    const { sid: id, front, tcp } = carried
    const session = new TcpSession({ id, front, worker, ...tcp })
    session.restore(carried, nowMs)
    session.#isEnded = tcp.ended
    session.#wantsDrain = tcp.wantsDrain
    return session
  }

  carry(): CarriedTcp {
    const { remoteAddress, localPort } = this
    const tcp = { remoteAddress, localPort, ended: this.#isEnded, wantsDrain: this.#wantsDrain }
    return { ...this.carriedNumbers(), tcp }
  }

  override get bufferedBytes(): number {
    return super.bufferedBytes + this.#queuedBytes
  }

  callOpen(instance: Worker): unknown {
    return instance.tcpOpen?.(this)
  }

  callMessage(instance: Worker, data: string | Uint8Array): unknown {
    if (data.length > 0) return instance.tcpData?.(this, data as Uint8Array)
    if (instance.tcpEnd) return instance.tcpEnd(this)
    this.end()
    return undefined
  }

  callDrain(instance: Worker): unknown {
    this.#wantsDrain = false
    this.#isDrainWaiting = false
    return instance.tcpDrain?.(this)
  }

  callClose(instance: Worker, code: number): unknown {
    return instance.tcpClose?.(this, code !== NORMAL_CLOSURE)
  }

  write(data: string | Bytes): boolean {
    const bytes = typeof data === 'string' ? Buffer.from(data) : copyBytes(data)
    if (!bytes)
      throw new TypeError(
        'to be written to a TCP connection, data must be a string, an ArrayBuffer or a view of one',
      )
    // A client may disconnect at any time, so writing to it is not an error of the turn.
    if (this.closing || this.#isEnded) return false
    if (this.mustSendLater) this.#writeLater(bytes)
    else if (bytes.length > 0) {
      const written = this.#outputOfTurn()
      written.add(bytes)
      this.addUncommitted(bytes.length, written.bytes)
    }
    if (this.bufferedBytes < HIGH_WATER_BYTES) return true
    this.#wantsDrain = true
    return false
  }

  #writeLater(bytes: Uint8Array): void {
    this.#queuedBytes += bytes.length
    const discard = (): void => {
      this.#queuedBytes -= bytes.length
      this.checkDrain()
    }
    const send = (): void => {
      this.#queuedBytes -= bytes.length
      this.write(bytes)
    }
    if (!this.worker.running.interleaves) this.worker.sessions.keep(bytes)
    this.sendLater(send, discard)
  }

  end(data?: string | Bytes): void {
    if (data !== undefined) this.write(data)
    if (this.closing || this.#isEnded) return
    if (this.mustSendLater) {
      this.sendLater(() => this.end())
      return
    }
    this.#outputOfTurn().ends = true
    this.#isEnded = true
  }

  destroy(): void {
    if (this.closing) return
    if (this.mustSendLater) {
      this.sendLater(() => this.destroy())
      return
    }
    this.closeAfterTurn(ABNORMAL_CLOSURE, 'the worker destroyed the socket')
  }

  override acknowledged(n: number): void {
    super.acknowledged(n)
    this.checkDrain()
  }

  /** Has `tcpDrain` called, once, when the client has received enough of the waiting data. */
  checkDrain(): void {
    if (!this.#wantsDrain || this.#isDrainWaiting || this.left) return
    if (this.bufferedBytes > HIGH_WATER_BYTES / 2) return
    this.#isDrainWaiting = true
    this.worker.sessions.onDrained(this)
  }

  /** The turn of `tcpDrain` was undone. The next `checkDrain` requests it again, perhaps on another host. */
  retryDrain(): void {
    this.#wantsDrain = true
    this.#isDrainWaiting = false
  }

  /** Sends the output of a committed turn, or discards that of a failed one. */
  release(written: TcpOutput, isCommitted: boolean): void {
    this.#turnOutput = undefined
    this.outbox.removeUncommitted(written.bytes)
    if (!isCommitted) {
      if (written.ends) this.#isEnded = false
      // The client may have received everything else. In a microtask, because the turn is still ending.
      queueMicrotask(() => this.checkDrain())
      return
    }
    if (this.left) return
    this.deliver(written.pieces(), written.bytes)
  }

  #outputOfTurn(): TcpOutput {
    const turn = this.worker.running.sendingTurn
    if (this.#turnOutput?.turn !== turn) {
      this.#turnOutput = new TcpOutput(this, turn)
      turn.outputs.push(this.#turnOutput)
    }
    return this.#turnOutput
  }
}

/** The data that one turn wrote to one connection. It is sent as one message or a few. */
class TcpOutput implements Output {
  readonly turn: Turn
  ends = false
  bytes = 0
  readonly #session: TcpSession
  readonly #chunks: Uint8Array[] = []
  /** It was written outside of turns, so no handler would write it again. */
  #leavesGap: boolean

  constructor(session: TcpSession, turn: Turn) {
    this.#leavesGap = turn.mail instanceof OutboundMessagesMail
    this.#session = session
    this.turn = turn
  }

  get heldBytes(): number {
    return this.bytes + this.#chunks.length * MESSAGE_BYTES
  }

  add(bytes: Uint8Array): void {
    this.#chunks.push(bytes)
    this.bytes += bytes.length
  }

  pieces(): Uint8Array[] {
    const whole = this.#chunks.length === 1 ? this.#chunks[0]! : Buffer.concat(this.#chunks)
    const pieces: Uint8Array[] = []
    for (let at = 0; at < whole.length; at += MESSAGE_BYTES_MAX) {
      pieces.push(whole.subarray(at, at + MESSAGE_BYTES_MAX))
    }
    if (this.ends) pieces.push(END_OF_STREAM)
    return pieces
  }

  release(): void {
    this.#session.release(this, true)
  }

  undo(): void {
    this.#session.release(this, false)
  }

  again(): () => void {
    this.#leavesGap = false
    return () => {
      for (const chunk of this.#chunks) this.#session.write(chunk)
      if (this.ends) this.#session.end()
    }
  }

  withdraw(): void {
    const session = this.#session
    this.undo()
    if (!this.#leavesGap) return
    // A stream of bytes must not go on after a gap.
    queueMicrotask(() => session.worker.sessions.close(session, ABNORMAL_CLOSURE, 'data was lost'))
  }
}
