/** Returned by a runtime from `webSocketOpen` to set the response that opens the WebSocket. */
import type { SessionPlace } from '../wire/sessions/session-frames.ts'

export interface OpenedWith {
  readonly headers: Headers
  /** The worker must stay in memory while the client is connected. */
  readonly staysAwake?: boolean
  /** A session with another worker, to which the client is connected instead. */
  readonly goesOn?: SessionPlace | undefined
}

/** Registered, because an app may be bundled with another version of this module. So fields must stay compatible. */
const MARK = Symbol.for('aries.opened')

export class Opened {
  readonly [MARK] = true
  readonly by: OpenedWith

  constructor(by: OpenedWith) {
    this.by = by
  }
}

export function isOpened(value: unknown): value is Opened {
  return typeof value === 'object' && value !== null && MARK in value
}
