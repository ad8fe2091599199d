/** A front with rooms behind it, the hosts of these, and clients with a WebSocket. */

import { WebSocket } from 'ws'
import type { ErrorCode } from '../../src/base/errors.ts'
import type { OwnerAddress } from '../../src/wire/headers.ts'
import { ask } from '../helpers/ask.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { type StartedFront, startFront } from './start.ts'
import { node, type StubHost, StubMembership, serveData, testConfig } from './stubs.ts'

export const ROUTES = [{ path: '/room/:key', worker: '/w/room.ts' }]

interface Answering {
  owner: OwnerAddress | ErrorCode
  readonly suspects: unknown[]
}

/** A front whose nodes answer what `answering` says at the moment. */
export async function front(
  t: Teardown,
  owner: OwnerAddress,
  parts: Record<string, unknown> = {},
): Promise<StartedFront & { answering: Answering; membership: StubMembership }> {
  const answering: Answering = { owner, suspects: [] }
  const data = await serveData(t, ({ suspect }) => {
    if (suspect) answering.suspects.push(suspect)
    return answering.owner
  })
  const membership = new StubMembership(['n1', 'n2'].map((id) => node(id, { dataPort: data.port })))
  const started = await startFront(t, membership, testConfig({ routes: ROUTES, ...parts }))
  return { ...started, answering, membership }
}

/** A client that keeps what it got. */
export class Client {
  readonly ws: WebSocket
  readonly got: string[] = []
  readonly closed: Promise<{ code: number; reason: string }>
  readonly opened: Promise<void>

  constructor(t: Teardown, port: number, path = '/room/lobby') {
    this.ws = new WebSocket(`ws://127.0.0.1:${port}${path}`)
    this.ws.on('message', (data: Buffer, binary: boolean) => {
      this.got.push(binary ? `binary ${data.toString('hex')}` : data.toString())
    })
    this.closed = new Promise((done) => {
      this.ws.on('close', (code: number, reason: Buffer) => done({ code, reason: String(reason) }))
    })
    this.opened = new Promise((done, fail) => this.ws.on('open', done).on('error', fail))
    this.opened.catch(() => {})
    t.teardown(() => this.ws.terminate())
  }
}

/** Accepts every session, and with `acks` acknowledges every message, at once. */
export function accepting(host: StubHost, acks = true): StubHost {
  host.onFrame = (frame) => {
    if (frame.type === 'open') host.send({ type: 'accept', sid: frame.sid, protocol: '' })
    if (acks && frame.type === 'message') host.send({ type: 'ack', sid: frame.sid, n: frame.n })
  }
  return host
}

/** Status and body of a refused WebSocket. */
export async function refusal(port: number, path = '/room/lobby') {
  const key = { 'sec-websocket-version': '13', 'sec-websocket-key': 'AAAAAAAAAAAAAAAAAAAAAA==' }
  const headers = { connection: 'upgrade', upgrade: 'websocket', ...key }
  const { status, text } = await ask(`http://127.0.0.1:${port}`, path, { headers })
  return { status, body: text }
}
