import { once } from 'node:events'
import { duplexPair } from 'node:stream'
import t from 'tap'
import type { ClientEnd } from '../../src/wire/sessions/client-session.ts'
import { ClientSessions } from '../../src/wire/sessions/client-sessions.ts'
import { encodeFrame, type Frame } from '../../src/wire/sessions/session-frames.ts'
import { until } from '../helpers/until.ts'

/** The sessions of a front, and the host's end of their link. */
function linked() {
  const [front, host] = duplexPair()
  const reach = (_to: unknown, _options: unknown, to: { opened(stream: unknown): void }): void =>
    to.opened(front)
  const owners = { get: () => ({ node: 'n1', host: '127.0.0.1', port: 1 }) }
  const sessions = new ClientSessions(
    { log: console, links: { reach }, owners, stats: {} } as never,
    { front: 'f1', shard: 0, boot: 1 },
    { connectionsMax: 2, connectTimeoutMs: 60_000, ownerTimeoutMs: 60_000 },
  )
  return { sessions, host }
}

t.test('a resumed session is not disturbed by frames for its earlier connection', async (t) => {
  const { sessions, host } = linked()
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

t.test('a replaced front closes a WebSocket between its messages', async (t) => {
  const { sessions, host } = linked()
  const heard: string[] = []
  const open = async (key: string) => {
    const hear = (what: unknown): void => void heard.push(`${key} ${what}`)
    const client = { bufferedBytes: 0, receivesCloseCodes: true, send: hear, close: hear }
    const session = sessions.open(
      { class: 'room', key },
      {
        request: { url: '/room', headers: [] },
        accept: () => ({ ...client, setReading() {} }),
        refuse: () => t.fail('refused'),
      },
    )
    host.write(encodeFrame({ type: 'accept', sid: session.sid, protocol: '' }))
    await until('the session is open', () => session.client !== undefined)
    return session
  }
  const busy = await open('busy')
  await open('idle')
  busy.take('question')
  void sessions.dismiss(600_000)
  t.teardown(() => void sessions.close(0))
  host.write(encodeFrame({ type: 'message', sid: busy.sid, n: 1, data: 'reply' }))
  host.write(encodeFrame({ type: 'ack', sid: busy.sid, n: 1 }))
  await until('both are closed', () => sessions.size === 0)
  t.same(heard, ['idle 1012', 'busy reply', 'busy 1012'])
})
