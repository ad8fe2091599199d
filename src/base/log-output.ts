/**
 * Writes logs without waiting for their reader, because a stalled log collector would stop all traffic. Text leaves at
 * once if it can, so that the last lines before a crash arrive. Otherwise it waits in a bounded queue.
 */
import { constants, fstatSync, openSync, writeSync } from 'node:fs'
import { Socket } from 'node:net'
import { Writable } from 'node:stream'
import { setTimeout } from 'node:timers'
import { isatty } from 'node:tty'
import { isMainThread } from 'node:worker_threads'
import { limitReached } from './limits.ts'
import { loadSendNow } from './send-now.ts'

const QUEUE_BYTES_MAX = 4 * 1024 * 1024
/** What a chunk costs beyond its text. Without it, a queue of empty lines would take hundreds of megabytes. */
const CHUNK_BYTES = 256
const RETRY_MS = 20
/** How long an ending thread or process waits for the reader. */
const EXIT_WAIT_MS = 500

interface StreamHandle {
  setBlocking(isBlocking: boolean): void
}

/** Returns how many bytes were written. Throws `EAGAIN` if the reader has stalled. */
type Write = (chunk: Buffer) => number

/** Other programs share the flags of an inherited descriptor, and most fail if it is non-blocking. So the flags stay if possible. */
function writerOf(fd: number): Write {
  try {
    if (isPipe(fd) || isatty(fd)) return privateWriterOf(fd) ?? sharedWriterOf(fd)
  } catch {
    // A terminal of another user, for example, is written as it was inherited.
  }
  return (chunk) => writeSync(fd, chunk)
}

function privateWriterOf(fd: number): Write | undefined {
  if (process.platform !== 'linux') return undefined
  try {
    if (fstatSync(fd).isSocket()) return loadSendNow()?.bind(undefined, fd)
    const { O_WRONLY, O_NONBLOCK, O_NOCTTY } = constants
    const own = openSync(`/proc/self/fd/${fd}`, O_WRONLY | O_NONBLOCK | O_NOCTTY)
    return (chunk) => writeSync(own, chunk)
  } catch {
    // The pipe may belong to another user.
    return undefined
  }
}

/** Throws for a terminal. */
function sharedWriterOf(fd: number): Write {
  const socket = new Socket({ fd, readable: false }).unref()
  const handle = (socket as unknown as { _handle: StreamHandle })._handle
  return (chunk) => {
    // Each process that shares the pipe may make it blocking again when it starts or ends.
    handle.setBlocking(false)
    return writeSync(fd, chunk)
  }
}

export class LogOutput {
  readonly #write: Write
  readonly #queue: Buffer[] = []
  #queuedBytes = 0
  #retry: NodeJS.Timeout | undefined
  #isExiting = false

  constructor(fd: number) {
    this.#write = writerOf(fd)
  }

  get isFlushed(): boolean {
    return this.#queue.length === 0
  }

  /** Never throws. Text that cannot be written or queued is dropped and counted. */
  write(text: string | Uint8Array): void {
    if (this.#queuedBytes >= QUEUE_BYTES_MAX) this.#flush()
    if (this.#queuedBytes >= QUEUE_BYTES_MAX) {
      countDropped('the program that reads the log is too slow')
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
        this.#consume(this.#write(chunk))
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
const FDS = { stdout: 1, stderr: 2 }
const outputs: { [Name in StreamName]?: LogOutput } = {}

/** All writers of a thread share one queue, which keeps their lines in order. */
export function standardOutput(name: StreamName): LogOutput {
  if (outputs[name]) return outputs[name]
  const output = new LogOutput(FDS[name])
  outputs[name] = output
  process.once('exit', () => output.flushBeforeExit())
  return output
}

/**
 * Replaces `process.stdout` and `process.stderr` where they are pipes. Node makes a pipe non-blocking as soon as anything
 * reads these properties, as each new thread and an import of `node:util` do. So call this first.
 */
export function replacePipedStreams(): void {
  for (const name of pipedStreams()) {
    const stream = Object.assign(new Writable(), { fd: FDS[name], write: safeWrite(name) })
    Object.defineProperty(process, name, {
      configurable: true,
      enumerable: true,
      get: () => stream,
    })
  }
}

/**
 * Makes the pipes blocking again, in a process whose imports have opened Node's own streams already. The streams stay,
 * because the code of authors may use all that a socket has, and `console` may already refer to them.
 */
export function restorePipedStreams(): void {
  for (const name of pipedStreams()) {
    const { _handle: handle } = process[name] as { _handle?: StreamHandle }
    handle?.setBlocking(true)
    process[name].write = safeWrite(name)
  }
}

function pipedStreams(): StreamName[] {
  if (!isMainThread || process.platform !== 'linux') return []
  return (['stdout', 'stderr'] as const).filter((name) => isPipe(FDS[name]))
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
