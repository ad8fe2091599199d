/** The client at the start of a chain of calls decides whether a stream may be ended: see docs/reference/running-work.md. */
import { HEADER } from './headers.ts'

const EVENTS = /^\s*text\/event-stream\b/i

/** `reconnects`: an `EventSource`. `asks-once`: it has sent no GET. */
export type FirstClient = 'reconnects' | 'asks-once'

export function isEventStream(contentType: string | null | undefined): boolean {
  return EVENTS.test(contentType ?? '')
}

/** Undefined: the request says nothing of it. */
export function firstClientOf(
  method: string,
  fields: { list(name: string): string | undefined },
): FirstClient | undefined {
  const told = fields.list(HEADER.firstClient)
  if (told === 'reconnects' || told === 'asks-once') return told
  if (method !== 'GET') return 'asks-once'
  return isEventStream(fields.list('accept')) ? 'reconnects' : undefined
}

/** Whether somebody asks again for a streamed response that ends early. */
export function isAskedAgain(
  method: string,
  isEvents: boolean,
  client: FirstClient | undefined,
): boolean {
  return client === 'reconnects' || (isEvents && method === 'GET' && client !== 'asks-once')
}
