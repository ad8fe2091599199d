import t from 'tap'
import { isClassName } from '../../src/base/identity.ts'
import { keyId } from '../../src/base/keys.ts'
import { randomInt, seededRandom } from '../../src/base/world.ts'
import {
  Envelope,
  type EnvelopeInit,
  PAYLOAD_BYTES_MAX,
  ReplayWindow,
} from '../../src/gossip/envelope.ts'
import { VERSION_MAX } from '../../src/gossip/member-table.ts'
import {
  decodePacket,
  type LoadNews,
  type PacketHead,
  PacketWriter,
} from '../../src/gossip/packet.ts'
import { DATAGRAM_BYTES_MAX } from '../../src/gossip/presets.ts'
import { CLASSES_REPORTED_MAX } from '../../src/gossip/types.ts'
import { BOOT, claim, LOAD } from './helpers.ts'

const PAYLOAD = Buffer.from('payload')
const map = { mapEpoch: 7, mapHash: '0123456789abcdef' }
const init = { selfId: 'n1', cluster: 'test', boot: 100, map }
const OLD = 'the old key'
const NEW = 'the new key'

function sender({ key = 'secret', ...change }: Change = {}): Envelope {
  const keys = key === '' ? [] : [key]
  return new Envelope({ ...init, keys, ...change })
}

function receiver(change: Change = {}): Envelope {
  return sender({ selfId: 'n2', boot: 200, ...change })
}

type Change = Partial<EnvelopeInit> & { readonly key?: string }

for (const key of ['secret', '']) {
  t.test(`sealed with key "${key}"`, async (t) => {
    t.test('opens a packet once', async (t) => {
      const to = receiver({ key })
      const bytes = sender({ key }).seal('n2', 200, PAYLOAD)
      t.match(to.open(bytes, 'n1'), { boot: 100, current: true, payload: PAYLOAD, ...map })
      t.equal(to.open(bytes, 'n1'), undefined, 'a replay')
    })

    t.test('no flipped bit, no cut, no other sender, receiver or cluster passes', async (t) => {
      const to = receiver({ key })
      const bytes = sender({ key }).seal('n2', 200, PAYLOAD)
      for (let bit = 0; bit < bytes.length * 8; bit++) {
        const damaged = Buffer.from(bytes)
        damaged[bit >> 3]! ^= 1 << (bit & 7)
        if (to.open(damaged, 'n1')) t.fail(`bit ${bit}`)
      }
      for (let length = 0; length < bytes.length; length++) {
        if (to.open(bytes.subarray(0, length), 'n1')) t.fail(`cut to ${length}`)
      }
      t.equal(to.open(bytes, 'n3'), undefined, 'from the address of another')
      t.equal(receiver({ key, selfId: 'n3' }).open(bytes, 'n1'), undefined, 'to another')
      t.equal(receiver({ key, cluster: 'prod' }).open(bytes, 'n1'), undefined, 'another cluster')
      t.ok(to.open(bytes, 'n1'))
    })

    t.test('a packet for an earlier boot of the receiver is outdated', async (t) => {
      const recorded = sender({ key }).seal('n2', 200, PAYLOAD)
      const restarted = receiver({ key, boot: 201 })
      t.match(restarted.open(recorded, 'n1'), { boot: 100, current: false })
    })

    t.test('a packet of an earlier boot of the sender is outdated', async (t) => {
      const to = receiver({ key })
      const recorded = sender({ key }).seal('n2', 200, PAYLOAD)
      t.match(to.open(sender({ key, boot: 101 }).seal('n2', 200, PAYLOAD), 'n1'), { current: true })
      t.match(to.open(recorded, 'n1'), { boot: 100, current: false })
    })

    t.test('a new boot outdates packets for the old one', async (t) => {
      const to = receiver({ key })
      const from = sender({ key })
      to.setBoot(300)
      t.match(to.open(from.seal('n2', 200, PAYLOAD), 'n1'), { current: false })
      t.match(to.open(from.seal('n2', 300, PAYLOAD), 'n1'), { current: true })
      from.setBoot(150)
      t.match(to.open(from.seal('n2', 300, PAYLOAD), 'n1'), { boot: 150, current: true })
    })

    t.test('the largest payload fits into a datagram', async (t) => {
      const selfId = 'n'.repeat(32)
      const bytes = sender({ key, selfId }).seal('n2', 200, Buffer.alloc(PAYLOAD_BYTES_MAX))
      t.ok(bytes.length <= DATAGRAM_BYTES_MAX)
      t.ok(receiver({ key }).open(bytes, selfId))
      t.equal(receiver({ key }).open(Buffer.concat([bytes, Buffer.alloc(99)]), selfId), undefined)
    })
  })
}

t.test('does not open packets with another key or none', async (t) => {
  const bytes = sender().seal('n2', 200, PAYLOAD)
  t.equal(receiver({ key: 'other' }).open(bytes, 'n1'), undefined)
  t.equal(receiver({ key: '' }).open(bytes, 'n1'), undefined)
  t.equal(receiver().open(sender({ key: '' }).seal('n2', 200, PAYLOAD), 'n1'), undefined)
})

t.test('tells a packet that has reached a reused address from another key', async (t) => {
  const toN3 = sender().seal('n3', 300, PAYLOAD)
  t.ok(receiver().isMisdelivered(toN3, 'n1'), 'the receiver has the old address of n3')
  t.ok(sender().isMisdelivered(sender().seal('n3', 0, PAYLOAD), 'n1'), 'the sender has it')
  const fromN4 = sender({ selfId: 'n4' }).seal('n2', 0, PAYLOAD)
  t.ok(receiver().isMisdelivered(fromN4, 'n1'), 'the sender has the old address of n1')
  t.notOk(receiver({ key: 'other' }).isMisdelivered(toN3, 'n1'))
  t.notOk(receiver({ cluster: 'other' }).isMisdelivered(sender().seal('n2', 0, PAYLOAD), 'n1'))
})

t.test('packets are encrypted, and never equal', async (t) => {
  const from = sender()
  const [first, second] = [from.seal('n2', 200, PAYLOAD), from.seal('n2', 200, PAYLOAD)]
  t.equal(first.includes(PAYLOAD), false)
  t.not(first.subarray(-23).toString('hex'), second.subarray(-23).toString('hex'))
})

t.test('two processes with the same boot number use different keys', async (t) => {
  // Counters start again, so under one key the same nonce would seal two payloads.
  const [first, second] = [sender().seal('n2', 200, PAYLOAD), sender().seal('n2', 200, PAYLOAD)]
  t.not(first.subarray(-23).toString('hex'), second.subarray(-23).toString('hex'))
  const to = receiver()
  t.match(to.open(first, 'n1'), { current: true })
  t.match(to.open(second, 'n1'), { current: false }, 'one of them is not believed')
})

t.test('a sender of another map epoch is heard, and its epoch cannot be forged', async (t) => {
  const from = sender({ map: { mapEpoch: 8, mapHash: 'fedcba9876543210' } })
  const bytes = from.seal('n2', 200, PAYLOAD)
  t.match(receiver().open(bytes, 'n1'), { mapEpoch: 8, mapHash: 'fedcba9876543210' })
  from.setMap({ mapEpoch: 9, mapHash: '0011223344556677' })
  const changed = from.seal('n2', 200, PAYLOAD)
  const at = changed.indexOf(Buffer.from('090011223344556677', 'hex'))
  t.ok(at > 0, 'it stands in the header')
  changed[at] = 10
  t.equal(receiver().open(changed, 'n1'), undefined)
})

t.test('keys are replaced one after the other, and nothing is lost', async (t) => {
  const both = (keys: string[]): [Envelope, Envelope] => [sender({ keys }), receiver({ keys })]
  const [a, b] = both([OLD])
  const passes = (from: Envelope, id: string, to: Envelope): boolean =>
    to.open(from.seal(id, id === 'n2' ? 200 : 100, PAYLOAD), id === 'n2' ? 'n1' : 'n2')?.current ??
    false
  const talk = (): boolean => passes(a, 'n2', b) && passes(b, 'n1', a)
  t.ok(talk())
  for (const keys of [[OLD, NEW], [NEW, OLD], [NEW]]) {
    a.setKeys(keys)
    t.ok(talk(), 'one has taken the step')
    b.setKeys(keys)
    t.ok(talk(), 'both have')
  }
  const replayed = a.seal('n2', 200, PAYLOAD)
  t.match(b.open(replayed, 'n1'), { keyId: keyId(NEW) })
  b.setKeys([NEW, OLD])
  t.equal(b.open(replayed, 'n1'), undefined, 'a change of keys opens no window anew')
  a.setKeys([OLD])
  b.setKeys([NEW])
  t.notOk(passes(a, 'n2', b), 'a key that was removed is not accepted')
})

t.test('an answer as large as is allowed is no larger than the question', async (t) => {
  const [short, long] = [sender({ selfId: 'n' }), sender({ selfId: 'n'.repeat(32) })]
  for (const [from, to, name] of [
    [short, long, 'n'],
    [long, short, 'n'.repeat(32)],
  ] as const) {
    const other = name === 'n' ? 'n'.repeat(32) : 'n'
    const question = from.seal(other, 0, Buffer.alloc(100))
    const { answerBytesMax, current } = to.open(question, name)!
    t.equal(current, false)
    const answer = to.seal(name, 100, Buffer.alloc(answerBytesMax))
    t.ok(answer.length <= question.length && answer.length >= question.length - 8)
  }
})

t.test('the id of a key does not reveal it', async (t) => {
  t.match(keyId('secret'), /^[0-9a-f]{8}$/)
  t.not(keyId('secret'), keyId('Secret'))
  t.equal(sender().seal('n2', 200, PAYLOAD).includes(Buffer.from('secret')), false)
})

t.test('agrees with a complete memory of counters', async (t) => {
  const random = seededRandom(7)
  const window = new ReplayWindow()
  const seen = new Set<number>()
  let top = 0
  for (let round = 0; round < 20_000; round++) {
    const counter = Math.max(1, top + 40 - randomInt(random, 900))
    const fresh = !seen.has(counter)
    if (window.accept(counter) !== fresh) t.fail(`round ${round}, counter ${counter}`)
    seen.add(counter)
    top = Math.max(top, counter)
  }
  t.ok(seen.size > 1_000)
})

const HEAD: PacketHead = { probe: undefined }
const NEWS: LoadNews = { id: 'n2', boot: BOOT, seq: 300, ageMs: 40, urgency: 3, load: LOAD }
const META = {
  incarnation: 2 ** 40,
  poolPort: 65_535,
  hostPorts: [1, 2, 3],
  cordoned: true,
  draining: false,
  store: 2 ** 32 - 1,
}

const SUSPECT = {
  state: 'suspect',
  version: VERSION_MAX,
  accusers: ['n1', 'f1'],
  place: {
    id: 'n-2',
    role: 'node',
    host: '10.0.0.9',
    gossipPort: 1,
    dataPort: 2,
    adminPort: 65_535,
  },
} as const

function sample(): Buffer {
  const writer = new PacketWriter(1_300)
  writer.begin(
    { ...HEAD, probe: { type: 'ask', seq: 5, target: 'n3' }, sync: { type: 'ask', digest: [0] } },
    1_300,
  )
  writer.claim(claim('n1', { meta: META }))
  writer.claim(claim('n-2', SUSPECT))
  writer.load(NEWS)
  return writer.finish()
}

t.test('replaces invalid figures', async (t) => {
  const writer = new PacketWriter(500)
  writer.begin(HEAD, 500)
  const load = { ...LOAD, cpu: Number.NaN, lagMs: -1, workers: Number.POSITIVE_INFINITY }
  writer.load({ ...NEWS, load })
  const read = decodePacket(writer.finish())?.loads[0]?.load
  t.match(read, { cpu: 0, lagMs: 0, workers: Number.MAX_SAFE_INTEGER })
})

t.test('every cut of a packet is refused or is a whole shorter packet', async (t) => {
  const whole = sample()
  const items = new Set<number>()
  for (let length = 0; length < whole.length; length++) {
    const packet = decodePacket(whole.subarray(0, length))
    if (packet) items.add(packet.claims.length + packet.loads.length)
  }
  t.same([...items], [0, 1, 2])
})

t.test('random and damaged bytes never throw, and never pass the limits', async (t) => {
  const random = seededRandom(42)
  const whole = sample()
  let read = 0
  for (let round = 0; round < 30_000; round++) {
    const damaged = round % 2 === 0
    const bytes = damaged ? Buffer.from(whole) : Buffer.alloc(randomInt(random, 1_400))
    const hits = damaged ? 1 + randomInt(random, 4) : bytes.length
    for (let hit = 0; hit < hits; hit++) {
      const at = damaged ? randomInt(random, bytes.length) : hit
      bytes[at] = randomInt(random, 256)
    }
    const packet = decodePacket(bytes)
    if (!packet) continue
    read++
    for (const { id, boot, version, meta, accusers, place } of packet.claims) {
      if (place && !(place.host.length <= 45 && place.gossipPort > 0)) t.fail(place.host)
      if (!/^[a-z][a-z0-9-]{0,31}$/.test(id) || boot < 1 || version > VERSION_MAX) t.fail(id)
      if (meta.hostPorts.length > 64 || accusers.length > 16) t.fail('too many')
      if (!Number.isSafeInteger(meta.incarnation)) t.fail('incarnation')
    }
    for (const { load, seq } of packet.loads) {
      const { classes, ...figures } = load
      const ofClasses = classes.flatMap((one) => [one.workers, one.cpu, one.stateBytes])
      const all = [seq, ...Object.values(figures), ...ofClasses]
      if (!all.every(Number.isFinite)) t.fail('not finite')
      if (classes.length > CLASSES_REPORTED_MAX) t.fail('too many classes')
      if (!classes.every(({ name }) => isClassName(name))) t.fail('a class name')
    }
  }
  t.ok(read > 100, `${read} of the damaged ones are packets still`)
})

t.test('items of later releases are skipped', async (t) => {
  const writer = new PacketWriter(300)
  writer.begin(HEAD, 300)
  writer.claim(claim('n1'))
  const whole = writer.finish()
  const withItem = (...item: number[]) =>
    decodePacket(Buffer.concat([whole.subarray(0, 2), Buffer.from(item), whole.subarray(2)]))
  t.strictSame(withItem(200, 3, 1, 2, 9), decodePacket(whole))
  t.equal(withItem(200, 127), undefined, 'unless they are longer than the packet')
})

t.test('hostile fields are refused', async (t) => {
  const writer = new PacketWriter(300)
  writer.begin(HEAD, 300)
  writer.claim(claim('n1'))
  const whole = writer.finish()
  t.ok(decodePacket(whole))
  const claimAt = 1 + 1
  const changes: Record<string, (bytes: Buffer) => unknown> = {
    'another version': (bytes) => bytes.writeUInt8(1, 0),
    'two probes': (bytes) => bytes.writeUInt8(3, 1),
    'two answers': (bytes) => bytes.writeUInt8(12, 1),
    'an unknown item': (bytes) => bytes.writeUInt8(9, claimAt),
    'a long id': (bytes) => bytes.writeUInt8(200, claimAt + 1),
    'an id that is none': (bytes) => bytes.write('N', claimAt + 2),
    'an unknown state': (bytes) => bytes.writeUInt8(4, claimAt + 4),
    'no boot': (bytes) => bytes.writeUIntBE(0, claimAt + 5, 6),
  }
  for (const [what, change] of Object.entries(changes)) {
    const bytes = Buffer.from(whole)
    change(bytes)
    t.equal(decodePacket(bytes), undefined, what)
  }
})
