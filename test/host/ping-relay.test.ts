import t from 'tap'
import type { Link } from '../../src/host/worker/sessions/outbox.ts'
import { PingRelay } from '../../src/host/worker/sessions/ping-relay.ts'

function setUp() {
  const events: string[] = []
  const waiting = new Set<() => void>()
  const session = { id: 's', link: undefined as Link | undefined, accepted: true }
  const relay = new PingRelay(session, (type, data) => events.push(`heard ${type} ${data[0]}`))
  const attach = (more: Partial<Link>): void => {
    session.link = {
      isFullFor: () => false,
      wait: (callback) => waiting.add(callback),
      send: (frame) => events.push(frame.type === 'ping' ? `ping ${frame.data[0]}` : frame.type),
      acknowledge: () => {},
      ...more,
    }
    relay.onLinked()
  }
  return { events, waiting, relay, attach }
}

t.test('a client without pings gets no such frame, and the host answers for it', async (t) => {
  const { events, relay, attach } = setUp()
  attach({})
  relay.ping(Uint8Array.of(1))
  t.same(events, ['heard pong 1'])
})

t.test('a ping is repeated over the next link, unless it was answered', async (t) => {
  const { events, relay, attach } = setUp()
  attach({ takesPings: true })
  relay.ping(Uint8Array.of(1))
  attach({ takesPings: true })
  relay.receive('pong', Uint8Array.of(1))
  attach({ takesPings: true })
  t.same(events, ['relay-pings', 'ping 1', 'relay-pings', 'ping 1', 'heard pong 1', 'relay-pings'])
})

t.test('only the latest ping waits for a full link', async (t) => {
  const { events, waiting, relay, attach } = setUp()
  let isFull = true
  attach({ takesPings: true, isFullFor: () => isFull })
  for (const byte of [1, 2, 3]) relay.ping(Uint8Array.of(byte))
  isFull = false
  for (const callback of waiting) callback()
  t.same(events, ['relay-pings', 'ping 3'])
})
