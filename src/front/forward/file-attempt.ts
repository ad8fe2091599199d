import { AriesError } from '../../base/errors.ts'
import type { FileData } from '../../net/connection.ts'
import { NEVER, type Timed } from '../../net/time.ts'
import type { FileAnswer, LargeBody, ServedFolder } from '../plan/file-answer.ts'
import type { AttemptOutcome } from '../plan/plan.ts'
import type { AttemptRecording } from '../plan/recording.ts'
import type { Target } from '../plan/target.ts'
import { reportTimeout } from '../plan/time-limits.ts'
import type { ResponseHandler } from './attempt.ts'
import { internal, responseStalled } from './failures.ts'

const READ_BYTES = 262_144
/** Each stream of a client may queue one read, and all of them must fit into `front.http2.sessionMemoryMb`. */
const HTTP2_READ_BYTES = 65_536
/** Size of one transfer if the kernel sends the file itself. */
const TRANSFER_BYTES = 1_048_576

/** The exchange, as a file attempt uses it. */
export interface FileHandler extends ResponseHandler {
  /** Whether the request changes the head of its response. */
  readonly isEdited: boolean
  /** The response is the one that counts. */
  accept(outcome: AttemptOutcome): void
  /** See `DirectStream`. */
  responseFile(data: FileData): boolean
  fail(error: AriesError): void
}

/**
 * An attempt without a connection: the front itself has the files of the target. A large file is sent piece by piece:
 * the next one is read when the client takes more.
 */
export class FileAttempt implements Timed {
  /** Deadline for opening the file, and then for reading the next piece. */
  deadlineMs = NEVER
  readonly #exchange: FileHandler
  readonly target: Target
  readonly #recording: AttemptRecording | undefined
  /** The body that is being sent, and the index of its next piece. */
  #large: LargeBody | undefined
  #next = 0
  /** The rest of the current part of the file, with its last byte. */
  #at = 0
  #end = -1
  #isReading = false
  #isDone = false

  constructor(exchange: FileHandler, target: Target) {
    this.#exchange = exchange
    this.target = target
    this.#recording = exchange.head.recording?.attempt(target)
  }

  begin(folder: ServedFolder): void {
    const { engine, head, isEdited } = this.#exchange
    const { method, fields, rewritten, target } = head
    const answer = folder.answer({ method, fields, target: rewritten ?? target }, isEdited)
    if (!(answer instanceof Promise)) {
      this.#respond(answer)
      return
    }
    const { deadlines } = engine
    this.deadlineMs = Math.min(head.untilMs, deadlines.after(head.times.responseTimeoutMs))
    deadlines.add(this)
    answer
      .finally(() => deadlines.delete(this))
      .then((found) => this.#respond(found))
      .catch((thrown: unknown) => {
        if (!this.#isDone) this.#exchange.fail(internal(engine, head, thrown))
      })
  }

  /** The disk did not respond in time. */
  expired(): void {
    const { engine, head } = this.#exchange
    const isLate = engine.deadlines.nowMs >= head.untilMs
    if (this.#large === undefined) {
      const limit = isLate ? 'requestTimeoutMs' : 'responseTimeoutMs'
      const message = reportTimeout(head.times, limit, 'no file could be opened')
      this.#exchange.fail(new AriesError('ARIES_E_TIMEOUT', message))
    } else {
      const limit = isLate ? 'requestTimeoutMs' : 'bodyIdleTimeoutMs'
      this.#abort(responseStalled(this.target, head.times, limit))
    }
  }

  #respond({ response, body, large }: FileAnswer): void {
    if (this.#isDone) {
      large?.file.release()
      return
    }
    const exchange = this.#exchange
    const { engine, head } = exchange
    const { status } = response
    exchange.accept({ target: this.target, status, waitedMs: 0 })
    this.#recording?.answered(status)
    this.#large = large
    if (!exchange.beginResponse(response, head.method === 'HEAD' || response.bodiless)) {
      this.drop()
      return
    }
    if (large !== undefined) {
      this.deadlineMs = head.untilMs
      engine.deadlines.add(this)
      this.#advance()
      this.resume()
      return
    }
    if (body !== undefined) exchange.responseData(body)
    this.#recording?.ended()
    exchange.endResponse('')
  }

  /** The client reads again. */
  resume(): void {
    if (this.#large === undefined || this.#isReading) return
    while (!this.#isDone && this.#transfer(this.#large)) if (!this.#flushOrEnd()) return
    if (!this.#isDone) this.#read(this.#large)
  }

  /** Lets the kernel send the next piece. Returns false if that is not possible. */
  #transfer({ file }: LargeBody): boolean {
    const length = Math.min(TRANSFER_BYTES, this.#end + 1 - this.#at)
    const done = (): void => file.release()
    const truncated = (): void => this.#abort('the file became shorter while it was being sent')
    file.use()
    const piece = { fd: file.fd, start: this.#at, length, done, truncated }
    if (this.#exchange.responseFile(piece)) {
      this.#at += length
      return true
    }
    file.release()
    return false
  }

  /** Goes on to the next part of the file if the current one is sent. Returns false at the end of the body. */
  #advance(): boolean {
    while (this.#at > this.#end) {
      const piece = this.#large!.pieces[this.#next++]
      if (piece === undefined) return false
      if (Buffer.isBuffer(piece)) this.#exchange.responseData(piece)
      else [this.#at, this.#end] = [piece.start, piece.end]
    }
    return true
  }

  /** Returns whether to send more now. */
  #flushOrEnd(): boolean {
    if (this.#advance()) return this.#exchange.flushResponse()
    this.drop()
    this.#exchange.endResponse('')
    return false
  }

  #read({ file }: LargeBody): void {
    const { engine, head } = this.#exchange
    this.#isReading = true
    this.deadlineMs = Math.min(head.untilMs, engine.deadlines.after(head.times.bodyIdleTimeoutMs))
    const bytesMax = head.version === '2.0' ? HTTP2_READ_BYTES : READ_BYTES
    const bytes = Math.min(bytesMax, this.#end + 1 - this.#at)
    const onRead = (piece: Buffer | Error): void => {
      this.#isReading = false
      if (this.#isDone) file.release()
      else if (piece instanceof Error) this.#abort(`the file could not be read: ${piece.message}`)
      else if (piece.length === 0) this.#abort('the file became shorter while it was being sent')
      else this.#send(piece)
    }
    file.read(this.#at, bytes).then(onRead, onRead)
  }

  #send(piece: Buffer): void {
    this.#at += piece.length
    this.deadlineMs = this.#exchange.head.untilMs
    this.#exchange.responseData(piece)
    if (this.#flushOrEnd()) this.resume()
  }

  #abort(why: string): void {
    this.drop()
    this.#exchange.abort(why)
  }

  drop(): void {
    if (this.#isDone) return
    this.#isDone = true
    this.#recording?.ended()
    this.#exchange.engine.deadlines.delete(this)
    // During a read, the file descriptor must not be closed and reused.
    if (!this.#isReading) this.#large?.file.release()
  }
}
