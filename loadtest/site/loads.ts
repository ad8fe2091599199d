/** Browsers, as h2load and as clients that follow a restart. */
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { type ClientHttp2Session, type ClientHttp2Stream, connect, constants } from 'node:http2'
import { join } from 'node:path'
import { OpenLoop, quantile } from '../../test/helpers/load.ts'
import { type Case, H2 } from '../front/cases.ts'
import { LOAD_CORE, spawnPinned } from '../front/pinned.ts'
import { meterCpu } from '../processes.ts'
import type { Site } from './proxies.ts'

const CLIENTS = 32
const PER_CLIENT_AND_SECOND = 60
const HEADERS = {
  'user-agent': 'Mozilla/5.0 (X11; Linux x86_64; rv:140.0) Gecko/20100101 Firefox/140.0',
  accept: 'text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8',
  'accept-language': 'en-GB,en;q=0.5',
  'accept-encoding': 'gzip, deflate, br, zstd',
  referer: 'https://localhost/catalogue',
  'sec-fetch-dest': 'document',
  'sec-fetch-mode': 'navigate',
  cookie: `id=${'0123456789'.repeat(12)}`,
}

export const LOADS = {
  steady: { path: '/small', streams: 10, flags: [`--rps=${PER_CLIENT_AND_SECOND}`] },
  full: { path: '/small', streams: 10, flags: [] },
  large: { path: '/large', streams: 2, flags: [] },
} as const

const HEADER_LINES = Object.entries(HEADERS).map(([name, value]) => `${name}: ${value}`)

/** For `inSlices`. A steady load cannot be paused, because h2load would catch up in a burst. */
export function caseOf(name: 'full' | 'large'): Case {
  const { path, streams } = LOADS[name]
  return { ...H2, name, path, streams, connections: CLIENTS, headers: HEADER_LINES }
}

/** `pid`: of the proxy. */
export async function runLoad(
  { folder, port }: Site,
  pid: number,
  load: keyof typeof LOADS,
  seconds: number,
) {
  const { path, streams, flags } = LOADS[load]
  const log = join(folder, 'h2load.log')
  writeFileSync(log, '')
  const cpu = meterCpu([pid])
  const h2load = spawnPinned(LOAD_CORE, [
    'timeout',
    `${seconds + 10}`,
    'h2load',
    `-D${seconds}`,
    `-c${CLIENTS}`,
    `-m${streams}`,
    ...flags,
    ...HEADER_LINES.map((line) => `--header=${line}`),
    '--tls13-ciphers=TLS_AES_128_GCM_SHA256',
    `--log-file=${log}`,
    `https://127.0.0.1:${port}${path}`,
  ])
  await once(h2load, 'exit')
  const lines = readFileSync(log, 'utf8')
    .trim()
    .split('\n')
    .map((line) => line.split('\t'))
  const times = lines.flatMap(([, status, us]) => (status === '200' ? Number(us) / 1_000 : []))
  return {
    cpuUs: cpu(times.length).cpuUs,
    p99Ms: quantile(times, 0.99),
    failed: lines.length - times.length,
  }
}

export function browser({ port }: Site): ClientHttp2Session {
  return connect(`https://127.0.0.1:${port}`, { rejectUnauthorized: false }).on('error', () => {})
}

/** `repeat` is called for a request that a GOAWAY has kept from beginning (RFC 9113 §8.7). */
export async function isServed(
  session: ClientHttp2Session,
  repeat?: () => Promise<boolean>,
): Promise<boolean> {
  let stream: ClientHttp2Stream | undefined
  try {
    stream = session.request({ ':path': LOADS.steady.path, ...HEADERS }).resume()
    let status: number | undefined
    stream.on('response', (headers) => (status = headers[':status']))
    await once(stream, 'close')
    return status === 200
  } catch {
    return stream?.rstCode === constants.NGHTTP2_REFUSED_STREAM && repeat ? repeat() : false
  }
}

export interface Sample {
  readonly startedMs: number
  readonly ms: number
  readonly isServed: boolean
}

/** The steady load for as long as `work` takes. A client connects again after GOAWAY, which h2load does not. */
export async function sampleDuring(site: Site, work: () => Promise<void>): Promise<Sample[]> {
  const sessions: ClientHttp2Session[] = []
  const samples: Sample[] = []
  const sessionOf = (n: number): ClientHttp2Session => {
    const before = sessions[n % CLIENTS]
    const session = before && !before.closed && !before.destroyed ? before : browser(site)
    sessions[n % CLIENTS] = session
    return session
  }
  const load = new OpenLoop(CLIENTS * PER_CLIENT_AND_SECOND, async (n) => {
    const startedMs = performance.now()
    samples.push({
      startedMs,
      isServed: await isServed(sessionOf(n), () => isServed(sessionOf(n))),
      ms: performance.now() - startedMs,
    })
  }).start()
  try {
    await work()
  } finally {
    await load.stop()
    for (const session of sessions) session.destroy()
  }
  return samples
}
