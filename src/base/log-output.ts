/**
 * Writes logs without waiting for their reader, because a stalled log collector would stop all traffic. Text leaves at
 * once if it can, so that the last lines before a crash arrive. Otherwise it waits in a bounded queue.
 */
import { constants, fstatSync, openSync, writeSync } from 'node:fs'
import { Socket } from 'node:net'
import { setTimeout } from 'node:timers'
import { isatty } from 'node:tty'
import { limitReached } from './limits.ts'

const QUEUE_BYTES_MAX = 4 * 1024 * 1024
/** What a chunk costs beyond its text. Without it, a queue of empty lines would take hundreds of megabytes. */
const CHUNK_BYTES = 256
const RETRY_MS = 20
/** How long an ending thread or process waits for the reader. */
const EXIT_WAIT_MS = 500

interface StreamHandle {
  setBlocking(isBlocking: boolean): void
}

export class LogOutput {
  readonly #fd: number
  readonly #handle: StreamHandle | undefined
  readonly #queue: Buffer[] = []
  #queuedBytes = 0
  #retry: NodeJS.Timeout | undefined
  #isExiting = false

  constructor(fd: number) {
    this.#fd = fd
    try {
      if (isPipe(fd)) {
        const socket = new Socket({ fd, readable: false }).unref()
        this.#handle = (socket as unknown as { _handle: StreamHandle })._handle
      } else if (process.platform === 'linux' && isatty(fd)) {
        // Opened anew, because the shell shares the flags of the inherited descriptor.
        const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants
        this.#fd = openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY)
      }
    } catch {
      // A terminal of another user, for example, is written as it was inherited.
    }
  }

  get isFlushed(): boolean {
    return this.#queue.length === 0
  }

  /** Never throws. Text that cannot be written or queued is dropped and counted. */
  write(text: string | Uint8Array): void {
    if (this.#queuedBytes >= QUEUE_BYTES_MAX) this.#flush()
    if (this.#queuedBytes >= QUEUE_BYTES_MAX) {
      countDropped('its reader is too slow')
      return
    }
    const chunk = Buffer.from(text)
    this.#queue.push(chunk)
    this.#queuedBytes += chunk.length + CHUNK_BYTES
    this.#flush()
  }

  /** Gives a slow reader a last chance, because no timer runs any more. */
  flushBeforeExit(): void {
    this.#isExiting = true
    const pause = new Int32Array(new SharedArrayBuffer(4))
    for (let waitedMs = 0; waitedMs < EXIT_WAIT_MS && this.#queue.length > 0; waitedMs += 2) {
      Atomics.wait(pause, 0, 0, 2)
      this.#flush()
    }
  }

  #flush(): void {
    while (this.#queue.length > 0) {
      const chunk = this.#queue[0]!
      try {
        // Each process that shares the pipe may make it blocking again when it starts or ends.
        this.#handle?.setBlocking(false)
        this.#consume(writeSync(this.#fd, chunk))
      } catch (thrown) {
        const { code, message } = thrown as NodeJS.ErrnoException
        if (code === 'EAGAIN') break
        this.#consume(chunk.length)
        countDropped(message)
      }
    }
    if (this.isFlushed || this.#isExiting || this.#retry) return
    this.#retry = setTimeout(() => {
      this.#retry = undefined
      this.#flush()
    }, RETRY_MS).unref()
  }

  #consume(bytes: number): void {
    const chunk = this.#queue[0]!
    this.#queuedBytes -= bytes
    if (bytes < chunk.length) this.#queue[0] = chunk.subarray(bytes)
    else {
      this.#queue.shift()
      this.#queuedBytes -= CHUNK_BYTES
    }
  }
}

function countDropped(why: string): void {
  limitReached('fixed.logBytes', `output for the log was dropped: ${why}`)
}

/** Also true for a socket, as under journald. */
export function isPipe(fd: number): boolean {
  const stat = fstatSync(fd)
  return stat.isFIFO() || stat.isSocket()
}

type StreamName = 'stdout' | 'stderr'
const outputs: { [Name in StreamName]?: LogOutput } = {}

/** All writers of a thread share one queue, which keeps their lines in order. */
export function standardOutput(name: StreamName): LogOutput {
  if (outputs[name]) return outputs[name]
  const output = new LogOutput(name === 'stdout' ? 1 : 2)
  outputs[name] = output
  process.once('exit', () => output.flushBeforeExit())
  return output
}

/** Replaces `write` of `process.stdout` or `process.stderr`, which blocks, buffers without limit, or emits errors. */
export function safeWrite(name: StreamName): (chunk: unknown, ...rest: unknown[]) => boolean {
  return (chunk, ...rest) => {
    const [encoding] = rest
    const isEncoded = typeof chunk === 'string' && typeof encoding === 'string'
    standardOutput(name).write(
      isEncoded ? Buffer.from(chunk, encoding as BufferEncoding) : (chunk as string | Uint8Array),
    )
    const done = rest.at(-1)
    if (typeof done === 'function') process.nextTick(done, null)
    return true
  }
}
