/** What fronts report about the moves of virtual addresses, and its text. */
import { compareNaturally } from '../base/natural-order.ts'
import type { NodeStatusInfo } from '../wire/rpc.ts'
import { ageSince, count, harmless, milliseconds } from './text.ts'

/** The connections that move with their address. */
const MOVED = {
  webSocket: 'WebSocket',
  tcp: 'raw TCP connection',
  http1: 'HTTP/1 connection',
  closing: 'closing connection',
}

/** Those that do not, and what their clients see. */
const ENDED = {
  http2: ['HTTP/2 connection', 'told to connect again by GOAWAY'],
  tls: [
    'TLS connection',
    'closed after a response or with code 1012; `front.moveTls` moves TLS 1.3',
  ],
  stream: ['event stream', 'ended; streams of gRPC are reset'],
  tunnel: ['tunnel', 'closed with code 1012, or reset if it is not a WebSocket'],
  response: ['running response', 'reset after `front.moveTimeoutMs`'],
  other: ['other connection', 'closed'],
} as const

export type MovedKind = keyof typeof MOVED
export type EndedKind = keyof typeof ENDED

export const MOVED_KINDS = Object.keys(MOVED) as MovedKind[]
export const ENDED_KINDS = Object.keys(ENDED) as EndedKind[]

export interface AddressMove {
  readonly address: string
  /** Null: no front could take it. */
  readonly to: string | null
  /** Numbers of connections. Kinds with none are absent. */
  readonly moved: Partial<Record<MovedKind, number>>
  readonly ended: Partial<Record<EndedKind, number>>
  /** How long the sessions that moved were without a front. */
  readonly pauseMs: number
  /** Only if packets were passed on: for how long the old holder finished connections after the move. */
  readonly finishedMs?: number
  readonly whyNotPassedOn?: string
  /** Why it did not move. */
  readonly failure: string | null
}

export interface FrontDrainReport {
  /** Only in the output of `aries drain`: the front was stopping, and has ended. */
  readonly hasStopped?: boolean
  readonly front: string
  readonly addresses: readonly AddressMove[]
  readonly ms: number
}

export interface ForcedFrontDrainReport {
  readonly front: string
  /** The front has given its addresses up. Otherwise it may still answer for them, and draw clients. */
  readonly isConfirmed: boolean
  readonly addresses: readonly Pick<AddressMove, 'address' | 'to' | 'failure'>[]
  readonly ms: number
}

/** Since the start of the front. */
export interface AddressCounts extends Pick<AddressMove, 'moved' | 'ended'> {
  takeovers: number
  failedMoves: number
}

export function addressMoveText({
  address,
  to,
  moved,
  ended,
  pauseMs,
  finishedMs,
  whyNotPassedOn,
  failure,
}: AddressMove): string {
  if (failure !== null) return `  ${address} did not move: ${harmless(failure)}`
  const movedText = MOVED_KINDS.flatMap((kind) =>
    moved[kind] ? [count(moved[kind], MOVED[kind])] : [],
  )
  const along =
    movedText.length === 0
      ? ''
      : ` with ${movedText.join(', ')}, after a pause of ${milliseconds(pauseMs)}`
  const endedLines = ENDED_KINDS.flatMap((kind) => {
    const [noun, usual] = ENDED[kind]
    const isLate = kind === 'response' && finishedMs !== undefined
    const how = isLate ? 'reset, because its time was over, or passing on has failed' : usual
    return ended[kind] ? [`    ${count(ended[kind], noun)} did not move: ${how}`] : []
  })
  const passed =
    finishedMs === undefined
      ? []
      : [`    ${to} passed the packets of old connections on for ${milliseconds(finishedMs)}`]
  const advice =
    ended.response && whyNotPassedOn
      ? [
          `    responses can finish only if their packets are passed on: ${harmless(whyNotPassedOn)}`,
        ]
      : []
  return [`  ${address} moved to ${to}${along}`, ...passed, ...endedLines, ...advice].join('\n')
}

/** One address, as `aries status` and the page show it. */
export interface AddressRow {
  readonly address: string
  readonly holder: string
  readonly heldFor: string
  readonly connections: string
  /** The fronts that could take it, and why the others do not. */
  readonly others: string
}

/** `statuses`: of the fronts that answered. What others have heard of a front counts only if it did not. */
export function addressRows(statuses: readonly NodeStatusInfo[]): AddressRow[] {
  const infos = statuses
    .toSorted((a, b) => compareNaturally(a.id, b.id))
    .flatMap(({ id, addresses = [] }) => addresses.map((info) => ({ id, ...info })))
  const byAddress = Map.groupBy(infos, ({ address }) => address)
  return Array.from(byAddress, ([address, all]) => {
    const holders = all.filter(({ id, holder }) => holder === id)
    const hearsay = all.find(
      ({ holder }) => holder !== null && !all.some(({ id }) => id === holder),
    )
    const known = holders[0] ?? hearsay ?? all[0]!
    const others = all.filter((each) => !holders.includes(each))
    return {
      address,
      holder: holders.map(({ id }) => id).join(' and ') || (hearsay?.holder ?? 'none'),
      heldFor: ageSince(known.sinceMs),
      connections: String(holders[0]?.connections ?? '-'),
      others:
        others
          .map(({ id, whyNot }) => `${id}: ${whyNot?.split('. ')[0] ?? 'stands by'}`)
          .join('; ') || 'no front stands by to take over',
    }
  })
}
