/** Streams in arguments and results, which the other side uses by calls, or reads directly if it can. */
import { setImmediate } from 'node:timers/promises'
import { whenResumed } from '../http/event-context.ts'
import { rethrow } from './errors.ts'
import { RpcTarget } from './members.ts'
import { disposeSafely, type Remote } from './stub.ts'
import { registerKind, type StubTable } from './values.ts'

/** Approximate size of one read, if that much is available. */
const READ_BYTES = 256 * 1024
/** Assumed size of chunks whose size is unknown. */
const CHUNK_BYTES = 1024

/** Stubs of streams outlive the event that passed them, unlike others. */
export abstract class StreamEnd extends RpcTarget {}

interface Read {
  readonly chunks: readonly unknown[]
  readonly isLast: boolean
}

export class ReadEnd extends StreamEnd {
  /** Undefined after `take`. */
  #stream: ReadableStream<unknown> | undefined
  #reader: ReadableStreamDefaultReader<unknown> | undefined
  #next: ReturnType<ReadableStreamDefaultReader<unknown>['read']> | undefined

  constructor(stream: ReadableStream<unknown>) {
    super()
    if (stream.locked) throw new TypeError('The ReadableStream has been locked to a reader.')
    this.#stream = stream
  }

  /** Takes the stream out, for a receiver that can read it directly. */
  static take(end: unknown): ReadableStream | undefined {
    if (!(end instanceof ReadEnd)) return undefined
    const stream = end.#stream
    end.#stream = undefined
    return stream
  }

  async read(): Promise<Read> {
    this.#reader ??= this.#stream!.getReader()
    const chunks: unknown[] = []
    for (let bytes = 0; bytes < READ_BYTES;) {
      this.#next ??= this.#reader.read()
      const read = await (chunks.length === 0
        ? this.#next
        : Promise.race([this.#next, setImmediate(undefined)]))
      if (!read) break
      this.#next = undefined
      if (read.done) return { chunks, isLast: true }
      chunks.push(read.value)
      bytes += (read.value as Partial<Uint8Array> | undefined)?.byteLength ?? CHUNK_BYTES
    }
    return { chunks, isLast: false }
  }

  async cancel(reason: unknown): Promise<void> {
    await (this.#reader ?? this.#stream)?.cancel(reason)
  }

  [Symbol.dispose](): void {
    this.cancel(new Error('The reader of this RPC stream has gone away.')).catch(() => undefined)
  }
}

export class WriteEnd extends StreamEnd {
  readonly #writer: WritableStreamDefaultWriter<unknown>

  constructor(stream: WritableStream<unknown>) {
    super()
    this.#writer = stream.getWriter()
  }

  write(chunk: unknown): Promise<void> {
    return this.#writer.write(chunk)
  }

  close(): Promise<void> {
    return this.#writer.close()
  }

  abort(reason: unknown): Promise<void> {
    return this.#writer.abort(reason)
  }

  /** Does nothing if the stream was closed. */
  [Symbol.dispose](): void {
    this.abort(new Error('The writer of this RPC stream has gone away.')).catch(() => undefined)
  }
}

registerKind<ReadableStream, unknown>('readable', {
  has: (value) => value instanceof ReadableStream,
  pack: (stream, table) => exportedStream(new ReadEnd(stream), table),
  unpack: (end, table) => {
    const source = table.read ? direct(table.read(end)) : byCalls(table.importObject(end))
    const stream = new ReadableStream(
      {
        async pull(controller) {
          const { chunks, isLast } = await whenResumed(source.read(), true)
          for (const chunk of chunks) controller.enqueue(chunk)
          if (isLast) controller.close()
        },
        cancel: (reason) => source.cancel(reason),
      },
      { highWaterMark: 0 },
    )
    abandoned.register(stream, () =>
      source.cancel(new Error('The reader of this RPC stream has gone away.')),
    )
    return stream
  },
})

registerKind<WritableStream, unknown>('writable', {
  has: (value) => value instanceof WritableStream,
  pack: (stream, table) => exportedStream(new WriteEnd(stream), table),
  unpack: (end, table) => {
    const remote = table.importObject(end)
    const callWriter = async (method: string, ...args: readonly unknown[]): Promise<void> => {
      let isDone = true
      try {
        await remote.reach([method], args)
        isDone = method !== 'write'
      } finally {
        if (isDone) remote.release()
      }
    }
    const stream = new WritableStream({
      write: (chunk) => callWriter('write', chunk),
      close: () => callWriter('close'),
      abort: (reason) => callWriter('abort', reason),
    })
    abandoned.register(stream, () => callWriter('abort'))
    return stream
  },
})

function exportedStream(object: RpcTarget, table: StubTable): unknown {
  return table.exportObject({ object, isOpen: false }, () => disposeSafely(object))
}

/** Ends streams that were garbage-collected. */
const abandoned = new FinalizationRegistry<() => Promise<void>>(
  (end) => void end().catch(() => undefined),
)

interface Source {
  read(): Promise<Read>
  cancel(reason: unknown): Promise<void>
}

function direct(opened: Promise<ReadableStream>): Source {
  const opening = opened.then((stream) => stream.getReader())
  // The next read reports the error.
  opening.catch(() => undefined)
  return {
    read: async () => {
      const reader = await opening
      const { done, value } = await reader.read().catch(rethrow)
      return { chunks: done ? [] : [value], isLast: done }
    },
    cancel: async (reason) => (await opening).cancel(reason),
  }
}

function byCalls(end: Remote): Source {
  return {
    read: async () => {
      let isDone = true
      try {
        const read = (await end.reach(['read'], [])) as Read
        isDone = read.isLast
        return read
      } finally {
        if (isDone) end.release()
      }
    },
    cancel: async (reason) => {
      await end.reach(['cancel'], [reason]).finally(() => end.release())
    },
  }
}
