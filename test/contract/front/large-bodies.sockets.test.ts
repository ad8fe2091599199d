/** Large responses share reused buffers. Each buffer is overwritten after its use, and every byte is checked. */
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { get, type RequestListener } from 'node:http'
import { connect } from 'node:http2'
import { createServer as createHttps, get as getTls } from 'node:https'
import type { Readable } from 'node:stream'
import { createGunzip } from 'node:zlib'
import t from 'tap'
import { startFront } from '../../helpers/front.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { pair, pairFiles } from '../../helpers/tls.ts'

/** More than the buffers of two sockets hold. */
const STALLED_BYTES = 12_000_000
const SOURCE = randomBytes(STALLED_BYTES + 100)
const SIZES = [4_096, 4_097, 16_384, 65_536, 70_000, 139_264, 600_000]
const TRUSTING = { rejectUnauthorized: false }

const respond: RequestListener = (request, response) => {
  const [, framing, from, bytes] = request.url!.split('/')
  const body = SOURCE.subarray(Number(from), Number(from) + Number(bytes))
  response.setHeader('content-type', 'text/plain')
  if (framing === 'length') response.setHeader('content-length', body.length)
  // Small and large chunks in one read.
  response.write(body.subarray(0, 100))
  response.write(body.subarray(100, 9_000))
  response.end(body.subarray(9_000))
}
const upstream = await serve(t, respond)
const secure = await listen(t, createHttps({ ...pair('any'), keepAliveTimeout: 0 }, respond), {
  scheme: 'https',
})
const front = await startFront(
  t,
  {
    front: { shards: 1 },
    listeners: [
      { http: '127.0.0.1:0', http2: true },
      { http: '127.0.0.1:0', tls: { certificates: [pairFiles('any')] } },
    ],
    routes: [
      { path: '/gzip/*', upstreams: [upstream.url], compress: {} },
      { path: '/tls/*', upstreams: [{ url: secure.url, tls: { verify: false } }] },
      { path: '/*', upstreams: [upstream.url] },
    ],
  },
  { env: { ARIES_POISON: '1' } },
)

async function isWhole(body: Readable, from: number, bytes: number): Promise<boolean> {
  return Buffer.concat(await body.toArray()).equals(SOURCE.subarray(from, from + bytes))
}

for (const [i, scheme] of ['http', 'https'].entries()) {
  for (const isHttp2 of [false, true]) {
    t.test(
      `${scheme} with HTTP/${isHttp2 ? 2 : 1.1}: beside clients that stall and reset`,
      async (t) => {
        const { host, port } = front.listeners[i]!
        const origin = `${scheme}://${host}:${port}`
        const session = isHttp2 ? connect(origin, TRUSTING) : undefined
        t.teardown(() => session?.destroy())
        const headers = { 'accept-encoding': 'gzip' }
        const open = async (path: string): Promise<Readable> => {
          const request =
            session?.request({ ':path': path, ...headers }) ??
            (i === 0 ? get : getTls)(origin + path, { ...TRUSTING, headers })
          const [response] = await once(request, 'response')
          return session ? (request as Readable) : response
        }
        const stalled = await open(`/length/99/${STALLED_BYTES}`)
        const stalledTls = await open(`/tls/98/${STALLED_BYTES}`)
        for (const framing of ['length', 'chunked', 'gzip', 'tls']) {
          const aborted = await open(`/chunked/50/${STALLED_BYTES}`)
          aborted.on('error', () => {}).once('data', () => aborted.destroy())
          const results = SIZES.map(async (bytes, from) => {
            const body = await open(`/${framing}/${from}/${bytes}`)
            return isWhole(framing === 'gzip' ? body.pipe(createGunzip()) : body, from, bytes)
          })
          t.same(
            await Promise.all(results),
            SIZES.map(() => true),
            framing,
          )
        }
        t.ok(await isWhole(stalled, 99, STALLED_BYTES), 'the client that had stalled')
        t.ok(await isWhole(stalledTls, 98, STALLED_BYTES), 'that of the upstream with TLS')
      },
    )
  }
}
