/** Checks bcrypt hashes in a thread. Import it on demand: `entryUrl` only works in a chunk of the shard's bundle. */
import { once } from 'node:events'
import type { Worker } from 'node:worker_threads'
import { entryUrl } from './child-process.ts'
import { newThread } from './threads.ts'

/** A shard checks one password at a time, so it has at most one. */
const idleThreads: Worker[] = []

export async function isBcryptPassword(password: string, hash: string): Promise<boolean> {
  const thread = idleThreads.pop() ?? newThread(entryUrl('base/bcrypt-thread.ts'))
  thread.postMessage([password, hash])
  const [isRight] = (await once(thread, 'message')) as [boolean]
  thread.unref()
  idleThreads.push(thread)
  return isRight
}
