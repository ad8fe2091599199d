/**
 * `fetch` and timers. In an object, earlier changes are stored first, and the scheduler decides when code continues.
 */
import { promisify } from 'node:util'
import { connectBy } from './connect.ts'
import { eventContext, eventScheduler, whenResumed } from './event-context.ts'
import { ProjectRequest } from './request.ts'

const BODY_METHODS = ['arrayBuffer', 'blob', 'bytes', 'formData', 'json', 'text'] as const

/** Node refuses to send them. */
const OF_CONNECTION = ['expect', 'keep-alive', 'transfer-encoding']

/** Keeps requests while their response arrives: the signal of one that was collected aborts nothing. */
const requests = new WeakMap<object, readonly unknown[]>()

export async function fetch(input: Request | URL | string, init?: RequestInit): Promise<Response> {
  const order = eventContext.getStore()?.order
  const isPlain = !order && !init && input instanceof Request
  // A copy, because the caller may change its arguments before the request is sent.
  const request = isPlain ? input : new ProjectRequest(input, init)
  const { headers } = request
  if (headers.get('upgrade')?.toLowerCase() === 'websocket') {
    return connectBy(new URL(request.url), headers)
  }
  for (const name of OF_CONNECTION) if (headers.has(name)) headers.delete(name)
  const stored = whenStored()
  if (stored) await stored
  const response = await whenResumed(globalThis.fetch(request))
  if (response.body) requests.set(response.body, [input, request])
  return outsideResponse(response)
}

/** Runs an external operation after all earlier changes are stored. */
export async function callExternal<T>(send: () => Promise<T>): Promise<T> {
  const stored = whenStored()
  if (stored) await stored
  return whenResumed(send())
}

/** Undefined if all changes are stored. */
function whenStored(): Promise<void> | undefined {
  const stored = eventContext.getStore()?.order?.whenDurable()
  return stored && whenResumed(stored)
}

/** Makes the methods that read the body wait for the scheduler, too. */
export function outsideResponse(response: Response): Response {
  if (!eventContext.getStore()?.order) return response
  for (const name of BODY_METHODS) {
    const read = response[name] as () => Promise<unknown>
    Object.defineProperty(response, name, { value: () => whenResumed(read.call(response)) })
  }
  return response
}

/** Cleared timers, whose callbacks may still be scheduled. */
const cleared = new WeakSet<object>()

function startedBy(start: StartTimer): StartTimer {
  return (callback, ms, ...args) => {
    const order = eventContext.getStore()?.order
    if (!order) return start(callback, ms, ...args)
    let isWaiting = false
    const schedule = eventScheduler()
    const ring = (): void => {
      isWaiting = false
      if (!cleared.has(timer)) callback(...args)
    }
    const timer = start(() => {
      if (isWaiting) return
      isWaiting = true
      schedule(ring)
    }, ms)
    return timer
  }
}

type StartTimer = (
  callback: (...args: unknown[]) => void,
  ms?: number,
  ...args: unknown[]
) => NodeJS.Timeout

export const setTimeout: StartTimer = Object.assign(startedBy(globalThis.setTimeout), {
  [promisify.custom]: (ms: number, value?: unknown) => scheduler.wait(ms).then(() => value),
})
export const setInterval: StartTimer = startedBy(globalThis.setInterval)

export function clearTimeout(timer?: NodeJS.Timeout | number | null): void {
  if (typeof timer === 'object' && timer !== null) cleared.add(timer)
  globalThis.clearTimeout(timer ?? undefined)
}

export const scheduler = {
  wait: (ms: number): Promise<void> =>
    new Promise((resolve) => void setTimeout(() => resolve(), ms)),
}
