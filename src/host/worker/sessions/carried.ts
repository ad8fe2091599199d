/** The serialized form of sessions, for moves and for the log of durable sessions. */

import type { SessionId, TcpClient } from '../../../wire/sessions/session-frames.ts'
import type { Attached } from './attached.ts'

/** Identifies the shard of a front that the client is connected to, and its current run. */
export interface FrontIdentity {
  readonly front: string
  readonly shard: number
  readonly boot: number
}

export interface OutMessage {
  readonly n: number
  readonly data: string | Uint8Array
}

export interface CarriedNumbers {
  readonly sid: SessionId
  readonly front: FrontIdentity
  readonly requestId?: string
  /** Number of the last inbound message whose turn is committed. */
  readonly inSeq: number
  readonly outSeq: number
  readonly outbox: readonly OutMessage[]
  /** The client has disconnected, and the worker's close handler has not run yet. */
  readonly left?: readonly [code: number, reason: string]
}

/** `Attached` is partial because hosts of the previous version do not send it. */
export interface CarriedWebSocket extends CarriedNumbers, Partial<Attached> {
  readonly url: string
  /** See `open` in `src/wire/sessions/session-frames.ts`. */
  readonly secret?: string | undefined
}

export interface CarriedTcp extends CarriedNumbers {
  readonly tcp: TcpClient & { readonly ended: boolean; readonly wantsDrain: boolean }
}

export type CarriedSession = CarriedWebSocket | CarriedTcp

type Data = OutMessage['data']

/** The first element has the data of all messages, once for a broadcast; sessions have indexes into it. */
export function packSessions(sessions: readonly CarriedSession[]): object[] {
  const indexes = new Map<Data, number>()
  const indexOf = (data: Data): number => {
    const index = indexes.get(data) ?? indexes.size
    indexes.set(data, index)
    return index
  }
  const packed = sessions.map(({ outbox, ...session }) => ({
    ...session,
    outbox: outbox.map(({ n, data }) => ({ n, data: indexOf(data) })),
  }))
  return [{ data: [...indexes.keys()] }, ...packed]
}

/** Also accepts sessions that are not packed. */
export function unpackSessions(packed: readonly unknown[]): readonly CarriedSession[] {
  const [first, ...sessions] = packed as [{ data?: readonly Data[] }?, ...CarriedSession[]]
  if (!first || 'sid' in first) return packed as readonly CarriedSession[]
  return sessions.map((session) => ({
    ...session,
    outbox: session.outbox.map(({ n, data }) => ({
      n,
      data: first.data![data as unknown as number]!,
    })),
  }))
}
