/**
 * One process of `store-drivers.ts`: opens the store, commits as a host does, and reports the times.
 */
import { type Claimed, openWriter } from './store-writer.ts'

export interface Drive {
  /** The number of workers, each of which waits for its own commit. */
  readonly workers: number
  /** Size of the single section that a record sets. */
  readonly bytes: number
}

export interface Driven {
  readonly latenciesMs: readonly number[]
  /** Records per second. */
  readonly perSecond: number
}

const [url = '', node = ''] = process.argv.slice(2)
const writer = await openWriter(url, node)
const claimed: Promise<Claimed>[] = []
process.on('message', (drive: Drive & { seconds: number }) => {
  void run(drive).then((driven) => process.send?.(driven))
})
process.on('disconnect', () => void writer.close())
process.send?.('ready')

async function run(drive: Drive & { seconds: number }): Promise<Driven> {
  while (claimed.length < drive.workers) claimed.push(writer.claim(claimed.length))
  const workers = await Promise.all(claimed.slice(0, drive.workers))
  // PostgreSQL has less work with a value that does not change.
  const values = [1, 2].map((byte) => new Uint8Array(drive.bytes).fill(byte))
  const latenciesMs: number[] = []
  const startMs = performance.now()
  const endMs = startMs + drive.seconds * 1_000
  await Promise.all(
    workers.map(async (worker) => {
      while (performance.now() < endMs) {
        const beganMs = performance.now()
        await writer.commit(worker, values[worker.seq % 2]!)
        latenciesMs.push(Math.round((performance.now() - beganMs) * 1_000) / 1_000)
      }
    }),
  )
  const seconds = (performance.now() - startMs) / 1_000
  return { latenciesMs, perSecond: latenciesMs.length / seconds }
}
