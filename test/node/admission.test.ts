/** Which members and workers a node takes, and how it gives workers away. */
import t from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import type { WorkerId } from '../../src/base/identity.ts'
import { realWorld } from '../../src/base/world.ts'
import { mapSchema } from '../../src/config/schema/map.ts'
import { NO_META } from '../../src/gossip/member-table.ts'
import type { GossipDriver, GossipReport, JoinedNode, KnownMember } from '../../src/gossip/types.ts'
import { Admission, type AdmissionDeps } from '../../src/node/admission.ts'
import { Drain, type DrainDeps } from '../../src/node/drain.ts'
import { welcome } from '../../src/node/welcome.ts'
import type { Rpc } from '../../src/wire/rpc.ts'
import { log } from '../helpers/log.ts'
import { until } from '../helpers/until.ts'

function admissionAmong(...states: string[]): Admission {
  return admission(
    states.map((state, i) => ({
      id: `n${i + 1}`,
      role: 'node',
      host: `10.0.0.${i}`,
      state,
    })) as KnownMember[],
  )
}

function admission(members: readonly KnownMember[]): Admission {
  const gossip = {
    members: () => members,
    member: (id: string) => members.find((member) => member.id === id),
    setMeta: () => undefined,
    report: () => ({ mapCensus: { holders: 5, others: [] } }) as unknown as GossipReport,
  }
  return new Admission(
    { gossip, open: {} as AdmissionDeps['open'] },
    { node: 'n1', classes: () => new Map(), incarnation: () => 1, classRefusal: () => undefined },
  )
}

t.test('a minority of the nodes takes no new workers, the majority does', async (t) => {
  const small = admissionAmong('alive', 'alive', 'unreachable', 'unreachable', 'unreachable')
  t.equal(small.refusal(), 'node n1 sees 2 of 5 nodes, fewer than half')
  const large = admissionAmong('alive', 'alive', 'suspect', 'unreachable', 'unreachable')
  t.equal(large.refusal(), undefined)
})

t.test(
  'a node on loopback is no minority among nodes that it cannot reach from there',
  async (t) => {
    const among = (...hosts: string[]): string | undefined =>
      admission(
        hosts.map((host, i) => ({
          id: `n${i + 1}`,
          role: 'node',
          host,
          state: i === 0 ? 'alive' : 'unreachable',
        })) as KnownMember[],
      ).refusal()
    t.equal(among('127.0.0.1', '10.0.0.2', '10.0.0.3'), undefined)
    t.match(among('127.0.0.1', '127.0.0.1', '127.0.0.1'), /fewer than half/)
  },
)

t.test('no worker begins where memory runs out', async (t) => {
  const of = (memoryBytes: number): Admission => {
    const load = { memoryBytes, memoryBytesMax: 100 }
    return admission([{ id: 'n1', role: 'node', state: 'alive', load }] as KnownMember[])
  }
  const id = { class: 'counter', key: 'a' }
  t.equal(of(95).refusalOfNew(id), undefined)
  t.equal(of(96).refusalOfNew(id), 'node n1 has no memory for another worker')
  t.equal(of(96).refusal(id), undefined, 'what is here already may open again')
})

const MAP = mapSchema.parse({
  cluster: 'test',
  epoch: 1,
  join: { max: 2 },
  nodes: [{ id: 'n1', host: '10.0.0.1', gossip: 1, data: 2, admin: 3 }],
})
const PARAMS = {
  id: 'x1',
  host: '10.0.0.9',
  gossip: 11,
  data: 12,
  admin: 13,
  boot: 100,
  cluster: 'test',
}

function joined(id: string, port: number, change: Partial<KnownMember> = {}): KnownMember {
  return {
    id,
    role: 'node',
    host: '10.0.0.9',
    gossipPort: port,
    dataPort: port + 1,
    adminPort: port + 2,
    state: 'alive',
    joined: true,
    boot: 100,
    version: 1,
    meta: NO_META,
    load: undefined,
    loadAgeMs: Number.POSITIVE_INFINITY,
    ...change,
  }
}

/** Who was let in beside `members`, none of which answers but `answering`; rejects when nobody was. */
async function ask(
  members: readonly KnownMember[],
  change: object = {},
  answering?: string,
  selfId = 'n1',
): Promise<JoinedNode | undefined> {
  let node: JoinedNode | undefined
  const gossip: Pick<GossipDriver, 'selfId' | 'members' | 'join'> = {
    selfId,
    members: () => members,
    join: (one) => {
      node = one
    },
  }
  const call = (id: string): Promise<never> =>
    id === answering ? Promise.resolve({} as never) : Promise.reject(new Error('no answer'))
  await welcome({ gossip, peers: { call } }, MAP, { ...PARAMS, ...change } as Rpc['join']['params'])
  return node
}

t.test('a node is let in, and again, and its next life elsewhere', async (t) => {
  t.match(await ask([]), { id: 'x1', host: '10.0.0.9', data: 12, boot: 100 })
  t.match(await ask([joined('x1', 11)]), { boot: 100 })
  t.match(await ask([joined('x1', 51)], { boot: 101 }), { gossip: 11, boot: 101 })
  t.match(await ask([joined('x1', 11, { state: 'unreachable', boot: 200 })]), { id: 'x1' })
})

t.test('refuses members that conflict with the map or each other', async (t) => {
  const refused = (words: RegExp) => ({ code: 'ARIES_E_JOIN_REFUSED', message: words })
  await t.rejects(ask([], { cluster: 'prod' }), refused(/this is cluster test, not prod/))
  await t.rejects(ask([], { id: 'n1' }), refused(/already has a member "n1"/))
  const two = [joined('x2', 21), joined('x3', 31)]
  await t.rejects(ask(two), refused(/2 joined already, and the cluster file allows no more/))
  t.match(await ask([two[0]!, joined('x3', 31, { state: 'left' })]), { id: 'x1' })
  await t.rejects(ask([joined('x2', 13)]), refused(/x2 uses one of its ports/))
  await t.rejects(ask([joined('x1', 51, { boot: 200 })]), refused(/x1 already runs at 10.0.0.9:52/))
  const started = ask([joined('x1', 51)], { boot: 101 }, 'x1')
  await t.rejects(started, refused(/x1 already runs at 10.0.0.9:52/), 'it runs, and began earlier')
})

t.test('a joined node admits others only while it sees a node of the map', async (t) => {
  const own = joined('x2', 21)
  await t.rejects(ask([own], {}, undefined, 'x2'), { code: 'ARIES_E_NODE_UNREACHABLE' })
  const one = { ...joined('n1', 31), host: '10.0.0.1', joined: false }
  t.match(await ask([own, one], {}, undefined, 'x2'), { id: 'x1' })
})

t.test('tells a new member about earlier ones', async (t) => {
  const members = [joined('x2', 21), joined('x3', 31, { state: 'left' })]
  const gossip = { selfId: 'n1', members: () => members, join: () => {} }
  const peers = { call: () => Promise.reject(new Error('no answer')) }
  t.strictSame(await welcome({ gossip, peers }, MAP, PARAMS), {
    joined: [{ id: 'x2', host: '10.0.0.9', gossip: 21, data: 22, admin: 23, boot: 100 }],
  })
})

t.test('refuses invalid members', async (t) => {
  const bad = [{ id: 'X' }, { gossip: 0 }, { data: '12' }, { boot: 0 }, { boot: 1.5 }, { more: 1 }]
  for (const change of bad) {
    await t.rejects(ask([], change), { code: 'ARIES_E_BAD_REQUEST' }, JSON.stringify(change))
  }
})

const id: WorkerId = { class: 'counter', key: 'a' }

/** The only worker of a node is moved by somebody else when the drain begins. */
function drained(): {
  report: ReturnType<Drain['run']>
  isOver: () => boolean
  moves: () => number
  endOther: (itStays: boolean) => void
} {
  const open = new Set([id])
  let moving = true
  let moves = 0
  const mover = {
    isMoving: () => moving,
    closeUndeclared: async () => false,
    move: async () => {
      if (moving) throw new AriesError('ARIES_E_MOVE_REFUSED', 'it is already moving')
      moves++
      open.delete(id)
      return { to: 'n2' }
    },
  }
  const deps = {
    open: {
      all: () => Array.from(open, (each) => ({ id: each })).values(),
      has: () => open.has(id),
    },
    placer: { prepare: async () => undefined, place: () => ({ chosen: 'n2' }) },
    mover,
    jobs: { drain: async () => [] },
    log,
    world: realWorld,
  } as unknown as DrainDeps
  const drain = new Drain(deps, { node: 'n1', concurrency: () => 2, workOf: () => ({ cpu: 0 }) })
  let isOver = false
  const report = drain.run(() => true)
  void report.then(() => {
    isOver = true
  })
  return {
    report,
    isOver: () => isOver,
    moves: () => moves,
    endOther: (itStays) => {
      if (!itStays) open.delete(id)
      moving = false
    },
  }
}

// The timers of the world keep no process alive.
const alive = setInterval(() => undefined, 1_000)
t.teardown(() => clearInterval(alive))

t.test('a drain is over when the moves of others are', async (t) => {
  const { report, isOver, moves, endOther } = drained()
  await new Promise(setImmediate)
  t.notOk(isOver(), 'a worker is still on its way')
  endOther(false)
  t.match(await report, { moved: 0, left: [] })
  t.equal(moves(), 0)
})

t.test('a worker that the move of another left behind is drained as well', async (t) => {
  const { report, moves, endOther } = drained()
  await new Promise(setImmediate)
  endOther(true)
  await until('it is moved', () => moves() === 1)
  t.match(await report, { moved: 1, left: [] })
})
