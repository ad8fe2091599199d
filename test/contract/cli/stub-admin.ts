/** An admin API whose answers a test chooses, for states that a real cluster has only by chance. */

import { createServer } from 'node:http'
import { listen } from '../../helpers/servers.ts'
import type { Teardown } from '../../helpers/teardown.ts'

/** By endpoint, as in `GET /api/workers/{class}/{key}`: an answer, or a function that gives one when it is time. */
export type Answers = Record<string, object>

export interface StubAdmin {
  readonly address: string
  /** The paths of all `POST` requests so far, except for checks, which change nothing. */
  readonly posts: readonly string[]
}

export async function stubAdmin(t: Teardown, answers: Answers): Promise<StubAdmin> {
  const posts: string[] = []
  const server = createServer(async (request, response) => {
    const path = request.resume().url!.split('?')[0]!
    if (request.method === 'POST' && !path.endsWith('/check')) posts.push(path)
    const [, found] =
      Object.entries<object>({ 'GET /api/status': [], ...answers }).find(([endpoint]) =>
        new RegExp(`^${endpoint.replace(/\{\w+\}/g, '[^/]+')}$`).test(`${request.method} ${path}`),
      ) ?? []
    const answer: object | undefined = typeof found === 'function' ? await found() : found
    response.statusCode = answer === undefined ? 404 : 'error' in answer ? 503 : 200
    response.end(answer instanceof Uint8Array ? answer : JSON.stringify(answer))
  })
  return { address: `127.0.0.1:${(await listen(t, server)).port}`, posts }
}

export function failure(code: string, message: string): object {
  return { error: { code, message } }
}

export const LOAD = {
  cpu: 0.5,
  cpuCapacity: 2,
  loop: 0,
  memoryBytes: 200_000_000,
  memoryBytesMax: 2_000_000_000,
  // A mean that fades away.
  requests: 3.000_003_8,
  requestsMax: 1000,
  connections: 12,
  connectionsMax: 10_000,
  ioBytesPerSecond: 1000,
  workers: 2,
  classes: [],
  lagMs: 1,
}

function member(id: string, more: object = {}) {
  return {
    id,
    role: 'node',
    state: 'alive',
    joined: false,
    host: '127.0.0.1',
    dataPort: 7201,
    adminPort: 7301,
    cordoned: false,
    draining: false,
    incarnation: 4,
    load: LOAD,
    loadAgeMs: 120,
    workers: 2,
    speed: 1.5,
    cost: 3.1234,
    ...more,
  }
}

export const CLUSTER = {
  cluster: 'demo',
  mapEpoch: 7,
  members: [
    member('f1', {
      role: 'front',
      load: null,
      loadAgeMs: null,
      speed: null,
      cost: null,
      incarnation: 0,
    }),
    member('n1'),
    member('n2', { draining: true }),
    member('n3', { state: 'unreachable', load: null, loadAgeMs: null, speed: null, cost: null }),
  ],
  routes: [
    { path: '/hello', kind: 'task', targets: ['hello'] },
    { path: '/legacy/*', kind: 'upstreams', targets: ['http://127.0.0.1:9001'] },
  ],
  notes: ['the store cannot be reached'],
}

export const STATUS = [
  {
    id: 'f1',
    role: 'front',
    version: '0.1.0',
    pid: 100,
    uptimeMs: 7_500_000,
    ready: true,
    notes: [],
    mapEpoch: 7,
    processes: [],
  },
  {
    id: 'n1',
    role: 'node',
    version: '0.1.0',
    pid: 101,
    uptimeMs: 30_000,
    ready: false,
    notes: ['draining\u001b[31m'],
    mapEpoch: 7,
    processes: [
      { role: 'pool', pid: 102, port: 40_001, generation: 1, restarts: 0 },
      { role: 'host', pid: 103, port: 40_002, generation: 1, restarts: 2 },
    ],
  },
]

function worker(key: string, more: object = {}) {
  return {
    class: 'counter',
    key,
    node: 'n1',
    epoch: 3,
    seq: 100,
    stateBytes: 1234,
    memoryBytes: 5_000,
    sections: 1,
    requestsPerSecond: 12.34,
    cpuShare: 0.05,
    ioBytesPerSecond: 0,
    ageMs: 65_000,
    sessions: 2,
    queued: 0,
    generation: 1,
    asleep: false,
    ...more,
  }
}

export const WORKERS = [
  worker('a b/ä', { node: 'n2', stateBytes: 12_345_678 }),
  worker('b', { cannotMove: 'a turn has run for 3 s' }),
]
