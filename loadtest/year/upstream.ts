/** The server outside the cluster, which never fails. It is the upstream, the webhook of the reminders and the clock, and the queue. */
import { EventEmitter, once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { SWITCH_ADDRESS } from '../../test/helpers/machines.ts'
import { PORTS } from './files.ts'

/** A consumer waits so long for a job, and then asks again. */
const POLL_MS = 1_000
/** The queue offers a job again so long after a consumer has taken it, or has given it back. */
const AGAIN_MS = { taken: 10_000, givenBack: 1_000 }

export class Queue {
  readonly #jobs = new Set<string>()
  readonly #takers = new Set<(job: string) => void>()
  /** Has each job that is not removed. */
  readonly #timers = new Map<string, NodeJS.Timeout | undefined>()

  add(job: string): void {
    this.#timers.set(job, undefined)
    this.#jobs.add(job)
    this.#handOut()
  }

  remove(job: string): void {
    clearTimeout(this.#timers.get(job))
    this.#timers.delete(job)
    this.#jobs.delete(job)
  }

  giveBack(job: string): void {
    if (this.#timers.has(job)) this.#addAfter(job, AGAIN_MS.givenBack)
  }

  /** Resolves with an empty text if no job comes before `signal`. */
  take(signal: AbortSignal): Promise<string> {
    const { promise, resolve } = Promise.withResolvers<string>()
    signal.addEventListener('abort', () => this.#takers.delete(resolve) && resolve(''))
    this.#takers.add(resolve)
    this.#handOut()
    return promise
  }

  #handOut(): void {
    const [[job], [taker]] = [this.#jobs, this.#takers]
    if (job === undefined || taker === undefined) return
    this.#jobs.delete(job)
    this.#takers.delete(taker)
    this.#addAfter(job, AGAIN_MS.taken)
    taker(job)
  }

  #addAfter(job: string, ms: number): void {
    clearTimeout(this.#timers.get(job))
    this.#timers.set(job, setTimeout(() => this.add(job), ms).unref())
  }
}

export interface Upstream {
  /** Emits the body of each request under its path. */
  readonly calls: EventEmitter
  readonly queue: Queue
  stop(): void
}

export async function startUpstream(): Promise<Upstream> {
  const calls = new EventEmitter().setMaxListeners(0)
  const queue = new Queue()
  const server = createServer(async (request, response) => {
    const body = await text(request).catch(() => undefined)
    if (body === undefined) return
    if (request.url === '/jobs') {
      const ended = new AbortController()
      response.once('close', () => ended.abort())
      setTimeout(() => ended.abort(), POLL_MS)
      response.end(await queue.take(ended.signal))
      return
    }
    if (body === 'retry') queue.giveBack(request.url!.slice('/jobs/'.length))
    else calls.emit(request.url!, body)
    response.end('right')
  }).listen(PORTS.upstream, SWITCH_ADDRESS)
  await once(server, 'listening')
  return { calls, queue, stop: () => server.close().closeAllConnections() }
}
