/** Fronts that only forward, and what their access log and their metrics tell afterwards. */

import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { Worker } from 'node:worker_threads'
import type { Test } from 'tap'
import type { Metrics } from '../../helpers/front.ts'
import { sharedFront, type TestFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'

export const FORWARDERS = ['aries', 'http-proxy'] as const

export function get(path = '/', ...lines: string[]): string {
  return [`GET ${path} HTTP/1.1`, 'Host: a', ...lines, '', ''].join('\r\n')
}

/** The head of a POST. */
export function post(path: string, ...lines: string[]): string {
  return get(path, ...lines).replace('GET', 'POST')
}

/** Upstreams get nothing but the requests of the test, and stay in use whatever they do. The second listener has no HTTP/2. */
export function frontOf(
  routes: readonly object[],
  front: object = {},
  settings?: object,
): Promise<TestFront> {
  return sharedFront({
    ...settings,
    listeners: [true, false].map((http2) => ({ http: '127.0.0.1:0', http2 })),
    routes: [{ path: '/mark', respond: { body: 'mark' } }, ...routes],
    front,
    health: { kind: 'none' },
    outliers: { consecutive5xx: 0 },
    balance: { retriesPerSecond: 10_000 },
    accessLog: { file: 'access.log' },
  })
}

/** Every request goes to `upstream`. */
export function frontTo({ url }: { readonly url: string }, front?: object, route?: object) {
  return frontOf([{ path: '/*', upstreams: [url], ...route }], front)
}

/** The front itself answers every request with `body`. */
export function replying(body: string, front?: object) {
  return frontOf([{ path: '/*', respond: { body } }], front)
}

/** A request for `/0` goes to the first one, and so on. */
export function frontToEach(
  upstreams: readonly { readonly url: string }[],
  front?: object,
  settings?: object,
) {
  return frontOf(
    upstreams.map(({ url }, i) => ({ path: `/${i}`, upstreams: [url] })),
    front,
    settings,
  )
}

/** The lines of the access log about requests that ended at `upstream`, as soon as there are so many. */
export async function logged(front: TestFront, { url }: { readonly url: string }, count = 1) {
  const lines = () => readFileSync(join(front.dir, 'access.log'), 'utf8').split('\n').slice(0, -1)
  const own = () => lines().filter((line) => line.includes(`"target":"${url}"`))
  await until(`${count} lines about ${url}`, () => own().length >= count)
  return own().map((line): Record<string, unknown> => JSON.parse(line))
}

const marks = new WeakMap<TestFront, number>()

/** Metrics that are newer than this call, as soon as no request runs and so many clients are left. */
export async function settled(front: TestFront, clients = 0): Promise<Metrics> {
  // A report that counts this request is new.
  await front.ask('/mark')
  marks.set(front, (marks.get(front) ?? 0) + 1)
  return front.counts({
    'aries_front_route_requests_total{route="/mark"}': marks.get(front),
    'aries_front_connections{protocol="http"}': clients,
    aries_front_requests_in_flight: 0,
  })
}

const BUSY_SERVER = `
const { parentPort, workerData } = require('node:worker_threads')
const server = require('node:net').createServer((socket) => socket.on('error', () => {}).end('hello'))
server.listen({ host: '127.0.0.1', port: 0, backlog: 1 }, () => {
  parentPort.postMessage(server.address().port)
  Atomics.wait(workerData, 0, 0)
})`

/** A server whose backlog is full until `accept` is called, so the system drops the first packets of its clients. */
export async function busyServer(t: Test): Promise<{ port: number; accept: () => void }> {
  const gate = new Int32Array(new SharedArrayBuffer(4))
  const busy = new Worker(BUSY_SERVER, { eval: true, workerData: gate, execArgv: [] })
  t.teardown(() => busy.terminate())
  const [port] = await once(busy, 'message')
  for (let i = 0; i < 2; i++) await dial(t, port)
  const accept = (): void => {
    Atomics.store(gate, 0, 1)
    Atomics.notify(gate, 0)
  }
  return { port, accept }
}
