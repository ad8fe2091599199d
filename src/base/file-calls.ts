/**
 * Limits how many calls to each folder run at once. All threads of a process share libuv's pool, and a call to a network
 * share that is away keeps its thread of the pool. Without a limit, DNS, compression and all other files would wait, too.
 */
import { isOnLocalDisk } from './local-disks.ts'

/** Of the 32 threads in the pool of a front. The shards also get those by which an operator has enlarged the pool. */
const THREADS = {
  main: 8,
  shards: 20 + Math.max(0, Number(process.env['UV_THREADPOOL_SIZE']) - 32 || 0),
}
const WAITING_MAX = 10_000

interface Folder {
  /** The calls that have begun or wait. */
  calls: number
  /** Those that have begun and count towards the limit. */
  counted: number
  readonly waiting: ((isCounted: boolean) => void)[]
  /** Undefined until a call has to wait. */
  isLocal?: boolean
}

/** The folders that have calls. */
const folders = new Map<string, Folder>()
let free = THREADS.main

/** Call it once in the thread of each shard. */
export function shareFileCallsAmong(shards: number): void {
  free += Math.max(2, Math.floor(THREADS.shards / shards)) - THREADS.main
}

/**
 * Runs `work`, which makes a few calls to the file system of `path`, when it is its turn. `work` must not call this
 * function. Divide long work, because a shard among many has only one turn for each folder.
 */
export async function inFolder<T>(path: string, work: () => Promise<T>): Promise<T> {
  const folder = folders.get(path) ?? { calls: 0, counted: 0, waiting: [] }
  folders.set(path, folder)
  folder.calls++
  let isCounted = true
  if (mayStart(folder)) count(folder)
  else isCounted = await turnIn(path, folder)
  try {
    return await work()
  } finally {
    if (isCounted) {
      folder.counted--
      free++
    }
    // The other folders come first now.
    folders.delete(path)
    if (--folder.calls > 0) folders.set(path, folder)
    // A local disk that has just responded needs no limit, which would slow a busy event loop down to a few calls a turn.
    if (folder.isLocal) for (const start of folder.waiting.splice(0)) start(false)
    startWaiting()
  }
}

/** Whether so many calls wait for the folder that clients must not add more. */
export function isCongested(path: string): boolean {
  return (folders.get(path)?.waiting.length ?? 0) >= WAITING_MAX
}

/** Resolves with whether the call counts towards the limit. */
function turnIn(path: string, folder: Folder): Promise<boolean> {
  if (folder.isLocal === undefined) {
    folder.isLocal = false
    void inFolder(path, async () => {
      folder.isLocal = await isOnLocalDisk(path)
    })
  }
  return new Promise((resolve) => void folder.waiting.push(resolve))
}

/** A folder gets at most half of the free threads, so some are left even if several folders stall. */
function mayStart({ counted }: Folder): boolean {
  return counted < free
}

function count(folder: Folder): void {
  folder.counted++
  free--
}

function startWaiting(): void {
  for (const folder of folders.values()) {
    if (free === 0) return
    while (folder.waiting.length > 0 && mayStart(folder)) {
      count(folder)
      folder.waiting.shift()!(true)
    }
  }
}
