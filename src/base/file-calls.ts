/**
 * Limits how many calls to each folder run at once. All threads of a process share libuv's pool, and a call to a network
 * share that is away keeps its thread of the pool. Without a limit, DNS, compression and all other files would wait, too.
 */

/** Of the 32 threads in the pool of a front. */
const THREADS = { main: 8, shards: 20 }
const WAITING_MAX = 10_000

interface Folder {
  running: number
  readonly waiting: (() => void)[]
}

/** The folders that have calls. */
const folders = new Map<string, Folder>()
let free = THREADS.main

/** Call it once in the thread of each shard. */
export function shareFileCallsAmong(shards: number): void {
  free += Math.max(2, Math.floor(THREADS.shards / shards)) - THREADS.main
}

/** Runs `work`, which makes calls to the file system of `folder`, when it is its turn. `work` must not call this function. */
export async function inFolder<T>(folder: string, work: () => Promise<T>): Promise<T> {
  const calls = folders.get(folder) ?? { running: 0, waiting: [] }
  folders.set(folder, calls)
  if (mayStart(calls)) start(calls)
  else await new Promise<void>((resolve) => void calls.waiting.push(resolve))
  try {
    return await work()
  } finally {
    calls.running--
    free++
    // The other folders come first now.
    folders.delete(folder)
    if (calls.running + calls.waiting.length > 0) folders.set(folder, calls)
    startWaiting()
  }
}

/** Whether so many calls wait for the folder that clients must not add more. */
export function isCongested(folder: string): boolean {
  return (folders.get(folder)?.waiting.length ?? 0) >= WAITING_MAX
}

/** A folder gets at most half of the free threads, so some are left even if several folders stall. */
function mayStart({ running }: Folder): boolean {
  return running < free
}

function start(calls: Folder): void {
  calls.running++
  free--
}

function startWaiting(): void {
  for (const calls of folders.values()) {
    if (free === 0) return
    while (calls.waiting.length > 0 && mayStart(calls)) {
      start(calls)
      calls.waiting.shift()!()
    }
  }
}
