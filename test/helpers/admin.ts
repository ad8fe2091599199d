/** A client of the admin API, and the fields of its answers that tests read (docs/reference/http-api.md). */
import { hkdfSync } from 'node:crypto'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { connect, type TlsOptions } from 'node:tls'

type Fields = Readonly<Record<string, unknown>>

export interface ClusterInfo {
  cluster: string
  mapEpoch: number
  members: ClusterMember[]
  routes: { path: string; kind: string; targets: string[] }[]
  notes: string[]
}

export interface ClusterMember extends Fields {
  id: string
  role: string
  state: string
  incarnation: number
  cordoned: boolean
  draining: boolean
  sickness?: { state: string; evidence: string | null }
  workers: number
  load: Record<'cpu' | 'loop' | 'lagMs' | 'memoryBytes' | 'requests' | 'workers', number> | null
}

export interface NodeStatusInfo extends Fields {
  id: string
  role: string
  version: string
  pid: number
  ready: boolean
  notes: string[]
  processes: ProcessInfo[]
  copies?: { pid: number; command: string; state: string; memoryBytes?: number }[]
  certificateUntilMs?: number
}

export interface ProcessInfo extends Fields {
  role: string
  pid: number
  port: number
  generation: number
  restarts: number
  worker?: string
}

export interface WorkerInfo extends Fields {
  class: string
  key: string
  node: string
  epoch: number
  seq: number
  generation: number
  asleep: boolean
  queued: number
  requestsPerSecond: number
  ageMs: number
  standby?: string
  cannotMove?: string
  traffic?: { with: string; node?: string; messagesPerSecond: number }[]
}

export interface WorkerDetail extends WorkerInfo {
  decision?: Decision
  earlier?: Decision[]
  lastMove?: MoveReport
}

export interface Decision {
  why: string
  by: string
  chosen?: string
  candidates: { id: string; marginal: number; place?: number; excluded?: string }[]
}

export interface MoveReport extends Fields {
  fromEpoch: number
  toEpoch: number
  from: string
  to: string
  phases: { name: string; ms: number }[]
  stallMs: number
}

export interface DrainReport extends Fields {
  moved: number
  left: { worker: string; why: string }[]
}

export interface DeployReport extends Fields {
  node: string
  generation: number
  moved: number
  left: number
  failure: string | null
}

export interface JobInfo extends Fields {
  id: string
  state: string
  node: string | null
  runs: number
  usage?: { memoryBytes: number }
}

export interface Answer {
  readonly status: number
  readonly body: unknown
}

/** Commands of earlier releases derive the same, so a release cannot change how. */
function derived(key: string, purpose: string, bytes = 32): Buffer {
  return Buffer.from(hkdfSync('sha256', key, '', purpose, bytes))
}

/** As `aries keys` shows it. */
export function keyId(key: string): string {
  return derived(key, 'aries key id', 4).toString('hex')
}

/** The header with which `aries` shows that it has the cluster key. */
export function tokenOf(key: string | undefined): Record<string, string> {
  return key === undefined ? {} : { 'aries-auth': derived(key, 'aries admin').toString('hex') }
}

const CIPHER = 'TLS_AES_128_GCM_SHA256'

/** For a server of `node:https` that stands in for an admin port. */
export function tlsWithKey(key: string): TlsOptions {
  const psk = derived(key, 'aries tls')
  return { ciphers: CIPHER, pskCallback: (_, identity) => (identity === keyId(key) ? psk : null) }
}

interface AdminQuestion {
  readonly key?: string | undefined
  readonly body?: unknown
  readonly signal?: AbortSignal
  /** By TLS with `key`. Default: unless the port is at 127.0.0.1. */
  readonly isEncrypted?: boolean
}

/** A `GET`, or a `POST` of `body`. */
export async function readAdmin(
  url: string,
  { key, body, signal, isEncrypted = !url.includes('//127.0.0.1:') }: AdminQuestion = {},
): Promise<{ status: number; text: string }> {
  const { hostname: host, port } = new URL(url)
  const pskCallback = () => ({ psk: derived(key!, 'aries tls'), identity: keyId(key!) })
  const tls = { host, port: Number(port), ciphers: CIPHER, pskCallback }
  const sent = request(url, {
    signal,
    method: body === undefined ? 'GET' : 'POST',
    headers: { 'content-type': 'application/json', ...tokenOf(key) },
    ...(key === undefined || !isEncrypted
      ? { agent: false }
      : { createConnection: () => connect({ ...tls, checkServerIdentity: () => undefined }) }),
  })
  const [response] = (await once(sent.end(JSON.stringify(body)), 'response')) as [IncomingMessage]
  return { status: response.statusCode!, text: await text(response) }
}

/** As `readAdmin`, for JSON. */
export async function askAdmin(url: string, question?: AdminQuestion): Promise<Answer> {
  const { status, text } = await readAdmin(url, question)
  return { status, body: JSON.parse(text) }
}
