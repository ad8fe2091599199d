/** What common clients of HTTP/2 do, and what they cannot take. */

import { once } from 'node:events'
import { createServer } from 'node:net'
import { text } from 'node:stream/consumers'
import t from 'tap'
import { askHttp2, session } from '../../../helpers/http2.ts'
import { dialRaw, pseudo, TYPE } from '../../../helpers/http2-frames.ts'
import { rawOrigin } from '../../../helpers/raw-socket.ts'
import { listen } from '../../../helpers/servers.ts'
import { until } from '../../../helpers/until.ts'
import { frontOf, frontToEach, settled } from '../forwarding.ts'

t.test('a tunnel ends whose client has ended its side with the head', async (t) => {
  const { port, sockets } = await listen(
    t,
    createServer((socket) => socket.resume().write('hello')),
  )
  const front = await frontOf([], { connectTo: [`127.0.0.1:${port}`] })
  const client = session(t, front.port)
  const head = { ':method': 'CONNECT', ':authority': `127.0.0.1:${port}` }
  const stream = client.request(head, { endStream: true })
  await once(stream, 'response')
  await until('the target sees the end', () => sockets[0]?.readableEnded === true)
  t.equal(await text(stream), 'hello')
  await settled(front, 1)
})

t.test('a header above 64 KiB reaches nghttp2, which takes no longer string', async (t) => {
  const line = (bytes: number) => `X-A: ${'a'.repeat(bytes)}\r\n`
  const ok = (lines: string) => `HTTP/1.1 200 OK\r\nContent-Length: 0\r\n${lines}\r\n`
  const cases = [
    [ok(line(65_536)), 200],
    [ok(line(100_000)), 200],
    [`HTTP/1.1 103 Early Hints\r\n${line(200_000)}\r\n${ok('')}`, 200],
  ] as const
  const front = await frontToEach(await Promise.all(cases.map(([sent]) => rawOrigin(t, sent))))
  for (const [i, [, status]] of cases.entries()) {
    const client = session(t, front.port, { settings: { maxHeaderListSize: 1_000_000 } })
    await once(client, 'localSettings')
    t.match(await askHttp2(client, { ':path': `/${i}` }), { status, code: 0 })
  }
})

t.test('a slow client may have as many large files on their way as it has streams', async (t) => {
  const files = t.testdir({ image: Buffer.alloc(300_000) })
  const front = await frontOf([{ path: '/*', files }])
  // SETTINGS_INITIAL_WINDOW_SIZE of one byte.
  const client = await dialRaw(t, front.port, [4, 1])
  const answers = () => client.of(TYPE.data).length + client.of(TYPE.reset).length
  for (let i = 0; i < 99; i++) client.request(2 * i + 1, pseudo({ ':path': '/image' }))
  await until('the files have begun', () => answers() === 99)
  client.request(199, pseudo({ ':path': '/image' }))
  await until('the last is answered', () => answers() === 100)
  t.same(client.of(TYPE.reset), [])
})
