import { once } from 'node:events'
import { connect } from 'node:net'
import t, { type Test } from 'tap'
import { realWorld } from '../../src/base/world.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import { hashMap } from '../../src/gossip/endpoint.ts'
import type { Gossip } from '../../src/gossip/gossip.ts'
import { BOOT_AHEAD_MS_MAX, type Claim, compareClaims } from '../../src/gossip/member-table.ts'
import { decodePacket } from '../../src/gossip/packet.ts'
import { Streams } from '../../src/gossip/streams.ts'
import { NEEDS_LOOPBACK_RANGE } from '../helpers/platform.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { claim as claimAt, gossipOf, LOAD, mapOf } from './helpers.ts'
import { RawMember } from './raw-member.ts'

const KEYS = ['a cluster key']
const BOOT = Date.now()
const PING = { type: 'ping', seq: 1 } as const

const claim = (id: string, change: Partial<Claim> = {}): Claim =>
  claimAt(id, { boot: BOOT, ...change })

interface Scene {
  readonly map: ClusterMap
  readonly ports: readonly number[]
  /** A real member, and one that the test speaks for. */
  readonly n1: Gossip
  readonly n2: RawMember
  /** The boot of n1. */
  readonly boot: number
  /** Sends to n1 and waits until it has taken it in. */
  say(bytes: Buffer): Promise<void>
  raw(id: string, port: number, keys?: readonly string[], boot?: number): Promise<RawMember>
}

/** A map of four, of which n1 runs and n2 has just said that it is alive. */
async function scene(t: Test): Promise<Scene> {
  const ports = await freePorts(5)
  const map = mapOf(4, ports)
  const n1 = gossipOf(t, map, 'n1', { keys: KEYS })
  await n1.start()
  const version = { mapEpoch: map.epoch, mapHash: hashMap(map) }
  const raw: Scene['raw'] = (id, port, keys = KEYS, boot = BOOT) =>
    RawMember.at(t, { id, port, keys, boot, map: version })
  const n2 = await raw('n2', ports[1]!)
  const boot = await n2.bootOf('n1', ports[0]!, [claim('n2')])
  const say = async (bytes: Buffer): Promise<void> => {
    const before = n1.counts.received
    n2.send(bytes, ports[0]!)
    await until('it is taken in', () => n1.counts.received > before)
  }
  await say(n2.seal('n1', boot, { claims: [claim('n2')] }))
  t.equal(n1.member('n2')?.state, 'alive')
  return { map, ports, n1, n2, boot, say, raw }
}

t.test('a member is heard again when its clock, which was days ahead, is right', async (t) => {
  const { n1, boot, say, raw } = await scene(t)
  const farAhead = Date.now() + 2 * BOOT_AHEAD_MS_MAX
  const ahead = await raw('n2', 0, KEYS, farAhead)
  const { refused } = n1.counts
  await say(ahead.seal('n1', boot, { claims: [claim('n2', { boot: farAhead })] }))
  t.equal(n1.counts.refused, refused + 1, 'so a note says that its datagrams cannot be read')
  const right = await raw('n2', 0, KEYS, BOOT + 1)
  await say(right.seal('n1', boot, { claims: [claim('n2', { boot: BOOT + 1 })] }))
  t.match(n1.member('n2'), { state: 'alive', boot: BOOT + 1 })
})

t.test('datagrams for the member that had an address before blame no key', async (t) => {
  const { n1, n2, boot, say } = await scene(t)
  const { refused } = n1.counts
  const count = 12
  for (let i = 0; i < count; i++) await say(n2.seal('n3', boot + 1))
  t.equal(n1.counts.refused, refused + count)
  t.same(n1.report().unreadable, [])
})

t.test('a bad claim does not discard the others in its packet', async (t) => {
  const { n1, n2, boot, say } = await scene(t)
  const farAhead = Date.now() + 2 * BOOT_AHEAD_MS_MAX
  await say(
    n2.seal('n1', boot, {
      claims: [claim('n3', { boot: farAhead }), claim('stranger'), claim('n4')],
    }),
  )
  t.equal(n1.member('n3')?.boot, 0)
  t.equal(n1.member('stranger'), undefined)
  t.equal(n1.member('n4')?.state, 'alive')
})

t.test('an identity belongs to its address and its key', async (t) => {
  const { n1, n2, boot, ports, say, raw } = await scene(t)
  const elsewhere = await raw('n2', ports[4]!)
  elsewhere.send(elsewhere.seal('n1', boot, { claims: [claim('n3')] }), ports[0]!)
  await until('a second n2 is a stranger', () => n1.counts.strange === 1)
  const n3 = await raw('n3', 0)
  const refused = n1.counts.refused
  await say(n3.seal('n1', boot, { claims: [claim('n3'), claim('n4')] }))
  t.equal(n1.counts.refused, refused + 1, 'n3 does not speak from the address of n2')
  const forger = await raw('n2', 0, ['another key'])
  await say(forger.seal('n1', boot, { claims: [claim('n3')] }))
  t.equal(n1.counts.refused, refused + 2, 'nor is n2 who has another key')
  t.equal(n1.member('n3')?.boot, 0)
  t.equal(n1.member('n4')?.boot, 0)
  t.equal(
    elsewhere.onMessage.length + n3.onMessage.length + forger.onMessage.length,
    0,
    'none is answered',
  )
  await say(n2.seal('n1', boot, { claims: [claim('n4')] }))
  t.equal(n1.member('n4')?.state, 'alive', 'n2 itself is heard on')
})

t.test('only a member itself can change its metadata', async (t) => {
  const { n1, n2, say } = await scene(t)
  n1.setMeta({ poolPort: 4_711 })
  n1.setLoad(LOAD)
  const meta = { ...n1.member('n1')!.meta, poolPort: 666, draining: true }
  for (const state of ['suspect', 'unreachable', 'left'] as const) {
    const { boot, version } = n1.member('n1')!
    const lie = claim('n1', { state, boot, version, meta, accusers: ['n2'] })
    const loads = [{ id: 'n1', boot, seq: 99, ageMs: 0, urgency: 0, load: { ...LOAD, cpu: 4 } }]
    await say(n2.seal('n1', boot, { claims: [lie], loads }))
    t.match(n1.member('n1'), { state: 'alive', meta: { poolPort: 4_711, draining: false } })
    t.ok(compareClaims(n1.member('n1')!, lie) > 0, `it goes beyond the lie that it is ${state}`)
  }
  t.same(n1.member('n1')?.load, LOAD)
})

t.test('nothing recorded revives anyone', async (t) => {
  const { map, n1, n2, boot, say, raw, ports } = await scene(t)
  const recorded = n2.seal('n1', boot, { claims: [claim('n2', { version: 2 })], probe: PING })
  await say(recorded)
  t.equal(n1.member('n2')?.version, 2)
  n1.reportRefused('n2')
  await until('n2 is gone', () => {
    n1.reportRefused('n2')
    return n1.member('n2')?.state === 'unreachable'
  })
  const onMessage = n2.onMessage.length
  const refused = n1.counts.refused
  await say(recorded)
  t.equal(n1.counts.refused, refused + 1)
  t.equal(n1.member('n2')?.state, 'unreachable')

  const reborn = await raw('n2', 0, KEYS, BOOT + 1)
  await say(reborn.seal('n1', boot, { claims: [claim('n2', { boot: BOOT + 1 })] }))
  t.equal(n1.member('n2')?.state, 'alive', 'its next life is believed')
  await say(n2.seal('n1', boot, { claims: [claim('n2', { state: 'left', version: 9 })] }))
  t.match(n1.member('n2'), { state: 'alive', boot: BOOT + 1 }, 'what the old one wrote is not')

  await n1.stop()
  const again = gossipOf(t, map, 'n1', { keys: KEYS })
  await again.start()
  n2.send(recorded, ports[0]!)
  await until('the next life of n1 has it too', () => again.counts.received > 0)
  t.equal(again.member('n2')?.boot, 0)
  t.ok(n2.onMessage.length >= onMessage)
})

t.test('an unproven member gets no more than it sent', async (t) => {
  const { n1, ports, raw } = await scene(t)
  n1.setLoad(LOAD)
  n1.setMeta({ hostPorts: [1, 2, 3, 4, 5, 6, 7, 8] })
  // Nothing was ever heard of n3: besides answers it gets pings, and few.
  const n3 = await raw('n3', ports[2]!)
  const answers = (): Buffer[] =>
    n3.onMessage.filter((bytes) => {
      const opened = n3.envelope.open(bytes, 'n1')
      return opened && !decodePacket(opened.payload)?.probe
    })
  const claims = ['n3', 'n2', 'n4'].map((id) => claim(id))
  for (const count of [0, 1, 3]) {
    n3.onMessage.length = 0
    const question = n3.seal('n1', 0, { claims: claims.slice(0, count), probe: PING })
    let onMessage: Buffer[] = []
    await until('it is answered', () => {
      n3.send(question, ports[0]!)
      onMessage = answers()
      return onMessage.length > 0
    })
    for (const { length } of onMessage) t.ok(length <= question.length, `${length} bytes`)
  }
})

t.test('disconnects strangers, which take no place of members', NEEDS_LOOPBACK_RANGE, async (t) => {
  const { n1, ports } = await scene(t)
  const { strange } = n1.counts
  const strangers = Array.from({ length: 80 }, () =>
    connect({ port: ports[0]!, host: '127.0.0.1', localAddress: '127.0.0.2' }),
  )
  await Promise.all(
    strangers.map(async (socket) => {
      socket.on('error', () => undefined)
      await new Promise((resolve) => socket.once('close', resolve))
    }),
  )
  t.equal(n1.counts.strange, strange + strangers.length)
  const member = connect({ port: ports[0]!, host: '127.0.0.1' })
  t.teardown(() => member.destroy())
  let closed = false
  member
    .on('error', () => undefined)
    .once('close', () => {
      closed = true
    })
  member.write(Buffer.from([0xff, 0xff, 1, 2, 3]))
  await until('what announces too much is cut off', () => closed)
})

t.test('drops a flood unopened, and still hears the other members', async (t) => {
  const { map, n1, n2, ports } = await scene(t)
  const junk = Buffer.alloc(1_400, 0xa5)
  await until('there is more than one member may send', () => {
    for (let i = 0; i < 500; i++) n2.send(junk, ports[0]!)
    return n1.counts.limited > 1_000
  })
  const n3 = gossipOf(t, map, 'n3', { keys: KEYS })
  await n3.start()
  await until('another member is heard meanwhile', () => {
    for (let i = 0; i < 50; i++) n2.send(junk, ports[0]!)
    return n1.member('n3')?.state === 'alive' && n3.member('n1')?.state === 'alive'
  })
  const bad = await RawMember.at(t, {
    id: 'n9',
    port: 0,
    keys: KEYS,
    boot: BOOT,
    map: { mapEpoch: 1, mapHash: hashMap(map) },
  })
  const strange = n1.counts.strange
  for (const bytes of [Buffer.alloc(0), Buffer.from('null'), Buffer.from('"n1"'), junk]) {
    bad.send(bytes, ports[0]!)
    n2.send(bytes, ports[0]!)
  }
  await until('nothing of it counts', () => n1.counts.strange === strange + 4)
  t.equal(bad.onMessage.length, 0)
  t.same(n1.report().unreadable, ['n2'])
  n1.setMap({ ...map, epoch: 2, nodes: map.nodes.filter(({ id }) => id !== 'n2') })
  t.same(n1.report().unreadable, [], 'it is no member any more')
})

interface Heard {
  readonly frames: string[]
  readonly answers: string[]
  readonly refused: string[]
}

async function streams(t: Test, port: number): Promise<{ made: Streams; onMessage: Heard }> {
  const onMessage: Heard = { frames: [], answers: [], refused: [] }
  const made = new Streams(realWorld, {
    mayConnect: () => true,
    onFrame: (bytes, address, reply) => {
      onMessage.frames.push(`${bytes} from ${address}`)
      if (bytes.length < 100) reply(Buffer.from(`re ${bytes}`))
    },
    onAnswer: (bytes, id) => onMessage.answers.push(`${bytes} of ${id}`),
    onConnected: () => {},
    onRefused: ({ id }) => onMessage.refused.push(id),
  })
  await made.listen('127.0.0.1', port)
  t.teardown(() => made.close())
  return { made, onMessage }
}

t.test('sends a probe and its answer over one connection, and notices a refusal', async (t) => {
  const [here, there, nowhere] = (await freePorts(3)) as [number, number, number]
  const one = await streams(t, here)
  const other = await streams(t, there)
  one.made.request({ id: 'n2', boot: 1 }, '127.0.0.1', there, Buffer.from('ping'))
  one.made.request({ id: 'n3', boot: 0 }, '127.0.0.1', nowhere, Buffer.from('ping'))
  await until(
    'both came back',
    () => one.onMessage.answers.length + one.onMessage.refused.length === 2,
  )
  t.strictSame(one.onMessage, { frames: [], answers: ['re ping of n2'], refused: ['n3'] })
  t.strictSame(other.onMessage.frames, ['ping from 127.0.0.1'])
})

t.test('a stranger can send one short frame, and hold no connection open', async (t) => {
  const [port] = (await freePorts(1)) as [number]
  const { onMessage } = await streams(t, port)
  const closed = async (bytes: Buffer): Promise<void> => {
    const socket = connect(port, '127.0.0.1')
    socket.on('error', () => undefined)
    socket.resume()
    socket.write(bytes)
    await once(socket, 'close')
  }
  const short = Buffer.from([0, 2, 0x68, 0x69])
  await closed(Buffer.concat([short, short]))
  t.strictSame(onMessage.frames, ['hi from 127.0.0.1'], 'the second is not taken')
  await closed(Buffer.from([0xff, 0xff]))
  await closed(Buffer.concat([Buffer.from([0, 200]), Buffer.alloc(2_000)]))
  await closed(Buffer.from([0, 50, 1]))
  t.equal(onMessage.frames.filter((one) => one.startsWith('hi')).length, 1)
})

t.test('sends and accepts nothing after its close', async (t) => {
  const [here, nowhere] = (await freePorts(2)) as [number, number]
  const { made, onMessage } = await streams(t, here)
  made.request({ id: 'n3', boot: 0 }, '127.0.0.1', nowhere, Buffer.from('ping'))
  await made.close()
  made.request({ id: 'n3', boot: 0 }, '127.0.0.1', nowhere, Buffer.from('ping'))
  const socket = connect(here, '127.0.0.1')
  const [error] = (await once(socket, 'error')) as [NodeJS.ErrnoException]
  t.equal(error.code, 'ECONNREFUSED')
  t.strictSame(onMessage.refused, [])
})
