/** When a node whose lease has expired gives its workers up. Real leases run on a stopped clock. */
import { setImmediate } from 'node:timers/promises'
import t, { type Test } from 'tap'
import { seededRandom, sleep } from '../../src/base/world.ts'
import type { KnownMember } from '../../src/gossip/types.ts'
import { Lease } from '../../src/node/ownership/lease.ts'
import { StoreOutage } from '../../src/node/ownership/store-outage.ts'
import type { Store } from '../../src/store/store.ts'
import type { Peers } from '../../src/wire/peers.ts'
import type { StoreReport } from '../../src/wire/rpc.ts'
import { log } from '../helpers/log.ts'
import { stopTime } from '../helpers/stopped-time.ts'

const LEASE_MS = 5_000
const IDS = ['n1', 'n2', 'n3']
const MEMBERS = IDS.map((id) => ({ id, role: 'node', state: 'alive' })) as KnownMember[]

class Nodes {
  /** How long the store takes to answer a node. Undefined: it refuses the connection. */
  delayMs: (node: string) => number | undefined = () => 1
  /** Replaces what a node reports. */
  readonly reports = new Map<string, StoreReport>()
  /** The nodes that have given up, in order. */
  readonly lost: string[] = []
  readonly paused = new Set<string>()
  readonly #outages = new Map<string, StoreOutage>()
  readonly #clock

  constructor(t: Test, leasesMs: Readonly<Record<string, number>> = {}) {
    this.#clock = stopTime(t)
    for (const id of IDS) this.#start(id, leasesMs[id] ?? LEASE_MS)
  }

  async run(forMs: number): Promise<void> {
    const untilMs = this.#clock.nowMs() + forMs
    do await setImmediate()
    while (this.#clock.step(untilMs))
    this.#clock.runUntil(untilMs)
  }

  #start(node: string, leaseMs: number): void {
    const world = { clock: this.#clock, random: seededRandom(1) }
    const answer = async <T>(result: T): Promise<T> => {
      const delayMs = this.delayMs(node)
      if (delayMs === undefined) throw new Error('connection refused')
      await sleep(this.#clock, delayMs)
      return result
    }
    const store = {
      register: () => answer(1),
      renew: () => answer(true),
      nodes: () => answer([]),
      watch: () => () => {},
    }
    const lease = new Lease(
      { store: store as unknown as Store, log, world },
      { node, leaseMs },
      {
        onLeaseGranted: () => {},
        onLeaseExtended: () => {},
        onLeaseResumed: () => {},
        onLeaseRevoked: () => {},
        onNodeReplaced: () => {},
        onLeaseLost: () => this.lost.push(node),
        onLeasePaused: () => {
          this.paused.add(node)
          void outage.watch()
        },
      },
    )
    const call = async (id: string) => this.reports.get(id) ?? this.#outages.get(id)!.report
    const outage = new StoreOutage({
      lease,
      membership: { selfId: node, members: () => MEMBERS },
      peers: { call } as unknown as Peers,
      world,
      isStopping: () => false,
    })
    this.#outages.set(node, outage)
    void lease.start()
  }
}

t.test('a node that alone loses the store gives up, and does not end a later pause', async (t) => {
  const nodes = new Nodes(t)
  await nodes.run(2 * LEASE_MS)
  nodes.delayMs = (node) => (node === 'n3' ? undefined : 1)
  await nodes.run(LEASE_MS)
  t.strictSame(nodes.lost, ['n3'])
  nodes.delayMs = () => undefined
  await nodes.run(10 * LEASE_MS)
  t.equal(nodes.paused.size, 3)
  t.strictSame(nodes.lost, ['n3'])
})

t.test('does not believe a node without a lease', async (t) => {
  const nodes = new Nodes(t)
  await nodes.run(2 * LEASE_MS)
  nodes.reports.set('n3', { incarnation: 0, isStoreUp: true, storeAgeMs: 0, wasStoreSlow: false })
  nodes.delayMs = () => undefined
  await nodes.run(10 * LEASE_MS)
  t.strictSame(nodes.lost, [])
  nodes.reports.set('n3', { incarnation: 2, isStoreUp: true, storeAgeMs: 0, wasStoreSlow: false })
  await nodes.run(LEASE_MS)
  t.strictSame(nodes.lost.toSorted(), ['n1', 'n2'], 'it believes that node when it has one')
})

t.test('does not believe a node with a longer lease that has not met the outage', async (t) => {
  const nodes = new Nodes(t, { n3: 60_000 })
  await nodes.run(61_000)
  nodes.delayMs = () => undefined
  await nodes.run(10 * LEASE_MS)
  t.equal(nodes.paused.size, 2)
  t.strictSame(nodes.lost, [])
})

t.test('no node gives up while the store is slow for all', async (t) => {
  const random = seededRandom(1)
  const nodes = new Nodes(t)
  await nodes.run(2 * LEASE_MS)
  nodes.delayMs = () => 1_000
  await nodes.run(2 * LEASE_MS)
  // Most answers are quick, so a node often has a few quick renewals in a row.
  nodes.delayMs = () => (random.next() < 0.7 ? 1 : 8_000 * random.next())
  await nodes.run(3_600_000)
  t.equal(nodes.paused.size, 3)
  t.strictSame(nodes.lost, [])
})

t.test('does not believe a node whose renewals are in time, but slow', async (t) => {
  const nodes = new Nodes(t, { n1: 10_000, n2: 10_000 })
  await nodes.run(4 * LEASE_MS)
  nodes.delayMs = (node) => (node === 'n3' ? 3 * LEASE_MS : 700)
  await nodes.run(3 * LEASE_MS)
  t.strictSame([[...nodes.paused], nodes.lost], [['n3'], []])
})

t.test('a node gives up if the store comes back for the others only', async (t) => {
  const nodes = new Nodes(t)
  await nodes.run(2 * LEASE_MS)
  nodes.delayMs = () => undefined
  await nodes.run(4 * LEASE_MS)
  nodes.delayMs = (node) => (node === 'n3' ? undefined : 1)
  await nodes.run(LEASE_MS - 100)
  t.strictSame(nodes.lost, [], 'it first has a lease of time to find the store')
  await nodes.run(2_000)
  t.strictSame(nodes.lost, ['n3'])
})
