/** The thread that makes the blocking SQLite calls: see `store.ts` beside it. */
import { type MessagePort, parentPort, workerData } from 'node:worker_threads'
import { StoreRefusal } from '../../common.ts'
import type { NodeRecord } from '../../store.ts'
import { failureOf, OpenFile, openDatabase, retryWhileLocked } from './database.ts'
import { Eraser } from './eraser.ts'
import { EvictionWatch } from './eviction-watch.ts'
import type { LoadedSlice } from './loads.ts'
import { Reads } from './reads.ts'
import { type Call, type FromThread, run, type ThreadInit, type ToThread } from './sqlite-ipc.ts'
import { Writes } from './writes.ts'

/** Values of this size are transferred to the other thread. Copying smaller ones is cheaper. */
const TRANSFERRED_BYTES_MIN = 65_536

function transferable(reply: unknown): ArrayBuffer[] {
  const { parts = [] } = (reply ?? {}) as Partial<LoadedSlice>
  return parts
    .map(({ values }) => values.buffer as ArrayBuffer)
    .filter((buffer) => buffer.byteLength >= TRANSFERRED_BYTES_MIN)
}

function serve(port: MessagePort, { path, mode, pollMs, beside }: ThreadInit): void {
  const db = openDatabase(path, mode)
  const file = new OpenFile(path)
  const reads = new Reads(db, file, () => openDatabase(path, 'ro'))
  const eraser = new Eraser(db)
  const writes = new Writes(db, file, reads, eraser)
  const nodes = (): NodeRecord[] => retryWhileLocked(() => reads.nodes())
  const watch = new EvictionWatch({ path, nodes, pollMs }, (node) =>
    port.postMessage({ evicted: node } satisfies FromThread),
  )
  const read = (call: Call): unknown => retryWhileLocked(() => run(reads, call))

  port.on('message', (message: ToThread) => {
    if ('batch' in message) {
      const { batch, number } = message
      try {
        const replies = 'reads' in batch ? batch.reads.map(read) : writes.run(batch)
        const moved = 'reads' in batch ? replies.flatMap(transferable) : []
        port.postMessage({ number, replies } satisfies FromThread, moved)
      } catch (error) {
        const { code, message } = failureOf(error)
        const isUndone = error instanceof StoreRefusal
        port.postMessage({ number, code, message, isUndone } satisfies FromThread)
      }
    } else if ('watch' in message) watch.set(message.watch)
    else {
      watch.stop()
      reads.close()
      eraser.close()
      db.close()
      port.close()
    }
  })
  port.postMessage({ open: file.id } satisfies FromThread)
  if (beside !== undefined) void import(beside).catch(() => undefined)
}

const port = parentPort
if (port === null)
  throw new Error('internal error: this module can only run as a thread of the store')
try {
  serve(port, workerData as ThreadInit)
} catch (error) {
  const { message, code } = failureOf(error)
  port.postMessage({ failed: message, code } satisfies FromThread)
  port.close()
}
