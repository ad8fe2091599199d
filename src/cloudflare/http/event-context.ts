/** The context of the running event of a project. */
import { AsyncLocalStorage } from 'node:async_hooks'
import type { Workers } from '../../worker/calls.ts'
import type { EventScheduler } from '../../worker/event-order.ts'
import type { TaskContext } from '../../worker/task.ts'

/** Stubs that the code and an object share. */
interface Link {
  /** Call it when the event has ended. */
  endStubs(): void
}

export interface EventContext {
  readonly workers: Workers
  readonly links: Set<Link>
  /** Only in an object. */
  readonly order?: EventScheduler
  waitUntil(work: Promise<unknown>): void
}

export const eventContext: AsyncLocalStorage<EventContext> = new AsyncLocalStorage()

/** Throws while the project is being loaded, outside of any event. */
export function currentContext(): EventContext {
  const found = eventContext.getStore()
  if (found) return found
  throw new Error('Disallowed operation called within global scope: do this in a handler')
}

/** `waitUntil` of `cloudflare:workers`. */
export function waitUntil(work: unknown): void {
  currentContext().waitUntil(Promise.resolve(work))
}

/** Settles when the scheduler lets the running code continue. `isForBlocks`: see `EventScheduler`. */
export async function whenResumed<T>(promise: Promise<T>, isForBlocks = false): Promise<T> {
  const order = eventContext.getStore()?.order
  try {
    return await promise
  } finally {
    if (order) await new Promise<void>((resolve) => order.goOn(resolve, isForBlocks))
  }
}

/** Returns a function that schedules code in the context of the running code, as after an external operation. */
export function eventScheduler(): (run: () => void) => void {
  const order = eventContext.getStore()?.order
  const inContext = AsyncLocalStorage.snapshot()
  return (run) => {
    if (order) order.goOn(() => inContext(runCallback, run))
    else setImmediate(inContext, runCallback, run)
  }
}

/** An error becomes uncaught in the callback's own context. That of its caller may belong to another object. */
function runCallback(callback: () => void): void {
  try {
    callback()
  } catch (error) {
    process.nextTick(() => {
      throw error
    })
  }
}

/** Runs an event of a task. Its stubs are valid until it ends and `over` resolves. */
export async function runEvent<T>(
  context: Pick<TaskContext, 'workers' | 'waitUntil'>,
  run: () => T,
  untilMs?: Promise<void>,
): Promise<Awaited<T>> {
  const { workers } = context
  const links = new Set<Link>()
  const works: Promise<unknown>[] = untilMs ? [untilMs] : []
  const own = {
    workers,
    links,
    waitUntil: (work: Promise<unknown>) => {
      works.push(work)
      context.waitUntil(work)
    },
  }
  try {
    return await eventContext.run(own, run)
  } finally {
    void endLinks(links, works)
  }
}

/** `works` may grow during the loop. */
async function endLinks(links: Set<Link>, works: readonly Promise<unknown>[]): Promise<void> {
  for (const work of works) await work.catch(() => undefined)
  for (const link of links) link.endStubs()
}
