/** The part of an object's worker that handles calls and links. */
import { randomUUID } from 'node:crypto'
import { ANSWER_METHOD } from '../../worker/event-order.ts'
import type { WorkerContext } from '../../worker/worker.ts'
import { SocketWorker } from '../http/socket-worker.ts'
import { answer, type Outcome } from './call.ts'
import { Arrivals } from './call-order.ts'
import type { Answer, Call, ObjectCalls, ObjectMessage } from './link.ts'
import type { ReachableObject } from './members.ts'
import { ObjectEnd } from './object-end.ts'

/** How long an object waits for the caller to use a new link. It cannot move during that time. */
const BEGIN_MS = 10_000

export abstract class CalledWorker extends SocketWorker implements ObjectCalls {
  static readonly [ANSWER_METHOD] = 'answered' satisfies keyof ObjectCalls
  readonly #links = new Map<string, ObjectEnd>()
  readonly #arrivals = new Arrivals(
    () => new Promise((resolve) => this.context.order!.goOn(resolve)),
  )
  readonly #fetching: ReachableObject = {
    object: { fetch: (request: Request) => this.fetch(request) },
    isOpen: true,
  }

  constructor(context: WorkerContext) {
    super(context)
    context.life!.order!.onClose = () => this.endLinks()
  }

  protected abstract get root(): ReachableObject
  abstract named(name: string): Promise<void>
  /** Resolves when the object has started. Undefined if it has already. */
  protected abstract whenStarted(): Promise<void> | undefined

  async rpc({ link, to, path, args, fetches, turn }: Call): Promise<Answer> {
    const beginning = this.whenStarted()
    if (beginning) await beginning
    const before = turn && this.#arrivals.admit(turn)
    if (before) await before
    const end = link === undefined ? new ObjectEnd() : this.#links.get(link)
    if (!end) return { value: undefined, isLost: true }
    if (to !== undefined) return this.inProject(() => end.run({ to, path, args }))
    const root = (): ReachableObject => (fetches ? this.#fetching : this.root)
    const outcome = await this.inProject(() => answer(root(), path, args, end))
    if (link !== undefined || !end.hasExports) return outcome
    return { ...outcome, link: this.#add(randomUUID(), end) }
  }

  listen(link: string, isNew: boolean): ReadableStream<ObjectMessage> | undefined {
    if (isNew) this.#add(link, new ObjectEnd())
    return this.inProject(() => this.#links.get(link)?.listen())
  }

  read(link: string, ref: number): ReadableStream | undefined {
    return this.inProject(() => this.#links.get(link)?.takeStream(ref))
  }

  answered(link: string, n: number, outcome: Outcome): void {
    this.#links.get(link)?.answered(n, outcome)
  }

  released(link: string, ref: number): void {
    this.inProject(() => this.#links.get(link)?.released(ref))
  }

  /** Ends all links, because the object moves or ends. */
  protected endLinks(): void {
    const reason = new Error(
      'The Durable Object has moved or ended. Get a new stub, and call it again.',
    )
    for (const end of this.#links.values()) end.end(reason)
  }

  #add(link: string, end: ObjectEnd): string {
    const { promise, resolve } = Promise.withResolvers<void>()
    try {
      this.waitUntil(promise)
    } catch (error) {
      // Thrown if there are too many.
      end.end(error as Error)
      throw error
    }
    this.#links.set(link, end)
    const timer = setTimeout(() => {
      end.endIfUnused()
      resolve()
    }, BEGIN_MS).unref()
    end.onEnd = () => {
      this.#links.delete(link)
      clearTimeout(timer)
      resolve()
    }
    return link
  }
}
