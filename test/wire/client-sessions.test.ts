import { once } from 'node:events'
import { duplexPair } from 'node:stream'
import t from 'tap'
import type { ClientEnd } from '../../src/wire/sessions/client-session.ts'
import { ClientSessions } from '../../src/wire/sessions/client-sessions.ts'
import { encodeFrame, type Frame } from '../../src/wire/sessions/session-frames.ts'
import { until } from '../helpers/until.ts'

t.test('a resumed session is not disturbed by frames for its earlier connection', async (t) => {
  const [front, host] = duplexPair()
  const reach = (_to: unknown, _options: unknown, to: { opened(stream: unknown): void }): void =>
    to.opened(front)
  const owners = { get: () => ({ node: 'n1', host: '127.0.0.1', port: 1 }) }
  const sessions = new ClientSessions(
    { log: console, links: { reach }, owners, stats: {} } as never,
    { front: 'f1', shard: 0, boot: 1 },
    { connectionsMax: 1, connectTimeoutMs: 60_000, ownerTimeoutMs: 60_000 },
  )
  const heard: unknown[] = []
  const client = { bufferedBytes: 0, send: (data: unknown) => heard.push(data) }
  const sid = 'f1.0.1.1'
  const session = sessions.open(
    { class: 'room', key: 'a' },
    {
      request: { url: '/room/a', headers: [], secret: 'secret' },
      resume: { sid, secret: 'secret', seen: 1, done: 0, isEnd: false },
      accept: () => client as unknown as ClientEnd,
      refuse: () => t.fail('refused'),
    },
  )
  await once(host, 'data')
  const message = (n: number): Frame => ({ type: 'message', sid, n, data: `${n}` })
  const underWay = [message(2), message(4)]
  const answer: Frame[] = [{ type: 'accept', sid, protocol: '' }, ...[2, 3, 4].map(message)]
  host.write(Buffer.concat([...underWay, ...answer].map((frame) => encodeFrame(frame))))
  await until('the session goes on or ends', () => heard.includes('4') || session.hasEnded)
  t.same(heard, ['2', '3', '4'])
})
