/** Where members are, and from where they may speak. */
import t, { type Test } from 'tap'
import { plainHost } from '../../src/base/address.ts'
import { type Clock, realWorld } from '../../src/base/world.ts'
import type { ClusterMap } from '../../src/config/schema.ts'
import type { OwnAddress } from '../../src/config/text/places.ts'
import { AddressBook } from '../../src/gossip/address-book.ts'
import { Envelope } from '../../src/gossip/envelope.ts'
import type { Gossip } from '../../src/gossip/gossip.ts'
import { placesOf } from '../../src/gossip/member-table.ts'
import { Senders } from '../../src/gossip/senders.ts'
import { MapHandover } from '../../src/member/map-handover.ts'
import { NEEDS_LOOPBACK_RANGE } from '../helpers/platform.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { BOOT, gossipOf, LOAD, mapOf } from './helpers.ts'

const HOSTS = ['n1.example', 'FD00::0:A', '10.0.0.3', 'none.example']

function bookOf(
  names: Record<string, readonly string[]>,
  clock: Clock = realWorld.clock,
): AddressBook {
  const map = mapOf(HOSTS.length)
  const nodes = map.nodes.map((node, i) => ({ ...node, host: HOSTS[i]!, gossip: 7 }))
  const book = new AddressBook({
    clock,
    lookUp: async (name) => {
      const found = names[name]
      if (found === undefined) throw new Error('ENOTFOUND')
      return found.map((address) => ({ address, family: address.includes(':') ? 6 : 4 }))
    },
  })
  book.set(placesOf({ ...map, nodes }))
  return book
}

t.test('normalises addresses', async (t) => {
  t.equal(plainHost('FD00:0:0::A'), 'fd00::a')
  t.equal(plainHost('::ffff:10.0.0.3'), '10.0.0.3')
  t.equal(plainHost('FE80::1%eth0'), 'fe80::1%eth0')
  t.equal(plainHost('N1.Example'), 'n1.example')
})

t.test('finds members by the addresses that the socket can reach', async (t) => {
  const names = { 'n1.example': ['fd00::1', '10.0.0.1'], 'six.example': ['fd00::9'] }
  const book = bookOf(names)
  const places = () => ['n1', 'n2', 'n3', 'n4'].map((id) => book.addressOf(id))
  t.equal(await book.bind('0.0.0.0'), '0.0.0.0')
  await book.lookUp()
  t.strictSame(places(), ['10.0.0.1', undefined, '10.0.0.3', undefined])
  t.equal(await book.bind('six.example'), 'fd00::9', 'a name may have an IPv6 address alone')
  t.strictSame(places(), ['fd00::1', 'fd00::a', undefined, undefined])
  t.equal(await book.bind('n1.example'), '10.0.0.1', 'a name that has both is one place for all')
  await book.bind('::')
  t.strictSame(places(), ['::ffff:10.0.0.1', 'fd00::a', '::ffff:10.0.0.3', undefined])
  t.equal(book.idAt('::ffff:10.0.0.1', 7), 'n1')
  t.equal(book.idAt('fd00::1', 7), 'n1')
  t.ok(book.isAt('n2', 'fd00:0::a'))
})

t.test('resolves names again, and sooner for missing members', async () => {
  const names: Record<string, readonly string[]> = { 'n1.example': ['10.0.0.1'] }
  let nowMs = 0
  let due: { atMs: number; fire: () => void } | undefined
  const clock = {
    nowMs: () => nowMs,
    wallMs: () => nowMs,
    after: (delayMs: number, fire: () => void) => {
      due = { atMs: nowMs + delayMs, fire }
      return { cancel: () => {} }
    },
  }
  const pass = (ms: number): void => {
    for (const untilMs = nowMs + ms; due && due.atMs <= untilMs;) {
      nowMs = due.atMs
      due.fire()
    }
  }
  let missing: string[] = []
  const book = bookOf(names, clock)
  await book.start(() => missing)
  const isAt = (address: string) => until(address, () => book.addressOf('n1') === address)
  await isAt('10.0.0.1')
  names['n1.example'] = ['10.0.0.11']
  pass(30_000)
  await isAt('10.0.0.11')
  names['n1.example'] = ['10.0.0.12']
  missing = ['n1']
  pass(5_000)
  await isAt('10.0.0.12')
  names['n1.example'] = ['10.0.0.13']
  book.refresh('n1')
  await isAt('10.0.0.13')
  delete names['n1.example']
  pass(30_000)
  await isAt('10.0.0.13')
})

/** Three nodes at 127.0.0.2 to 127.0.0.4. */
async function threeNodes(): Promise<ClusterMap> {
  const [port] = await freePorts(1)
  const map = mapOf(3, [port!, port!, port!])
  const nodes = map.nodes.map((node, i) => ({ ...node, host: `127.0.0.${i + 2}`, bind: '0.0.0.0' }))
  return { ...map, nodes }
}

async function startAt(t: Test, map: ClusterMap, selfId: string, own: OwnAddress): Promise<Gossip> {
  const keys = ['a key of them all']
  const made = gossipOf(t, map, selfId, { keys, preset: 'local', own })
  await made.start()
  return made
}

/** Listens at the address, and tells the others. */
const at = (address: string): OwnAddress => ({ bind: address, advertise: address })

const sees = (one: Gossip, id: string, host: string): boolean => {
  const member = one.member(id)
  return member?.state === 'alive' && member.host === host
}

t.test('finds a member at its new address', NEEDS_LOOPBACK_RANGE, async (t) => {
  const map = await threeNodes()
  const n1 = await startAt(t, map, 'n1', at('127.0.0.2'))
  const n2 = await startAt(t, map, 'n2', at('127.0.0.3'))
  const n3 = await startAt(t, map, 'n3', at('127.0.0.4'))
  await until('all see n3', () => [n1, n2].every((one) => sees(one, 'n3', '127.0.0.4')))

  await n3.stop()
  const again = await startAt(t, map, 'n3', at('127.0.0.9'))
  await until('both see it there', () => [n1, n2].every((one) => sees(one, 'n3', '127.0.0.9')))

  n1.setLoad(LOAD)
  await until('it is told news', () => again.member('n1')?.load?.workers === LOAD.workers)

  const next = { ...map, epoch: 2 }
  const handover = new MapHandover({ gossip: n1, world: realWorld }, { map })
  t.teardown(() => handover.stop())
  handover.set(next)
  t.ok(sees(n1, 'n3', '127.0.0.9'), 'a new map does not forget the address')
})

t.test('finds two members that have swapped their addresses', NEEDS_LOOPBACK_RANGE, async (t) => {
  const map = await threeNodes()
  const n1 = await startAt(t, map, 'n1', at('127.0.0.2'))
  const before = [
    await startAt(t, map, 'n2', at('127.0.0.3')),
    await startAt(t, map, 'n3', at('127.0.0.4')),
  ]
  await until('n1 sees both', () => sees(n1, 'n2', '127.0.0.3') && sees(n1, 'n3', '127.0.0.4'))
  await Promise.all(before.map((one) => one.stop()))
  const n2 = await startAt(t, map, 'n2', at('127.0.0.4'))
  const n3 = await startAt(t, map, 'n3', at('127.0.0.3'))
  await until('n1 sees both', () => sees(n1, 'n2', '127.0.0.4') && sees(n1, 'n3', '127.0.0.3'))
  await until(
    'they see each other',
    () => sees(n2, 'n3', '127.0.0.3') && sees(n3, 'n2', '127.0.0.4'),
  )
  t.match(n1.report().unreadable, [], 'nothing was taken for a message of the other')
})

t.test(
  'a member without an address of its own is at the address of the map',
  NEEDS_LOOPBACK_RANGE,
  async (t) => {
    const map = await threeNodes()
    const n1 = await startAt(t, map, 'n1', at('127.0.0.2'))
    const n2 = await startAt(t, map, 'n2', at('127.0.0.9'))
    await until('n1 sees it there', () => sees(n1, 'n2', '127.0.0.9'))
    await n2.stop()

    await startAt(t, map, 'n2', { bind: '127.0.0.3' })
    await until('n1 sees it at its place in the map', () => sees(n1, 'n2', '127.0.0.3'))
    t.equal(n1.member('n2')?.announced, undefined)
  },
)

/** What n2 sends to n1. */
function datagram(): Buffer {
  const map = { mapEpoch: 1, mapHash: '00'.repeat(8) }
  const from = { selfId: 'n2', cluster: 'test', keys: ['a key'], boot: BOOT, map }
  return new Envelope(from).seal('n1', 0, Buffer.from('hello'))
}

function senders(bind?: string): Senders {
  const { nodes, ...map } = mapOf(3, [7_101, 7_102, 7_103])
  const bound = nodes.map((node) => (bind === undefined ? node : { ...node, bind }))
  const addresses = new AddressBook(realWorld)
  addresses.set(placesOf({ ...map, nodes: bound }))
  const made = new Senders(addresses, false)
  made.isSealed = true
  return made
}

t.test('a member that binds another address may be anywhere', (t) => {
  const from = senders('0.0.0.0')
  t.match(from.identify(datagram(), '127.0.0.1', 7_102), { id: 'n2', unlistedAddress: undefined })
  const there = from.identify(datagram(), '10.0.0.9', 7_102)!
  t.match(there, { id: 'n2', unlistedAddress: '10.0.0.9 7102' })
  t.strictSame([from.verify(there), from.verify(there)], [true, false], 'it is new once')
  t.match(
    from.identify(datagram(), '127.0.0.1', 7_103),
    { id: 'n2', unlistedAddress: '127.0.0.1 7103' },
    'also where another one was before',
  )
  t.end()
})

t.test('accepts other members only from the address in the map', (t) => {
  const from = senders()
  t.match(from.identify(datagram(), '127.0.0.1', 7_102), { id: 'n2', unlistedAddress: undefined })
  t.equal(from.identify(datagram(), '10.0.0.9', 7_102), undefined)
  t.match(from.identify(datagram(), '127.0.0.1', 7_103), { id: 'n3' }, 'the seal refuses it')
  t.end()
})
