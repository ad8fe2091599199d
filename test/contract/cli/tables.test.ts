/** How commands show what a cluster answers. */
import t, { type Test } from 'tap'
import type { Outcome } from '../../helpers/aries.ts'
import { Operator } from '../../helpers/operator.ts'
import { freePort } from '../../helpers/ports.ts'
import { type Answers, CLUSTER, STATUS, stubAdmin, WORKERS } from './stub-admin.ts'

async function shown(t: Test, answers: Answers, ...args: string[]): Promise<Outcome> {
  const stub = await stubAdmin(t, { 'GET /api/cluster': CLUSTER, ...answers })
  return new Operator(stub.address).types(...args)
}

t.test(
  'status shows members, processes, routes and notes, without control characters',
  async (t) => {
    const { code, stdout, stderr } = await shown(t, { 'GET /api/status': STATUS }, 'status')
    t.strictSame([code, stderr], [0, ''])
    t.equal(
      stdout,
      `cluster demo, epoch 7: 4 members, 1 ready

MEMBER  ROLE   STATE            READY  VERSION  UP     PROCESSES
f1      front  alive            yes    0.1.0    2h 5m  front 100
n1      node   alive            no     0.1.0    30s    node 101, pool 102 at 40001, host 103 at 40002 (2 restarts)
n2      node   alive, draining  -      -        -      -
n3      node   unreachable      -      -        -      -

ROUTE      KIND       TARGETS
/hello     task       hello
/legacy/*  upstreams  http://127.0.0.1:9001

WARNINGS
  the store cannot be reached
  n1: draining?[31m
`,
    )
  },
)

t.test('status asks the other fronts themselves, and shows links and each note once', async (t) => {
  const front = { ...STATUS[0]!, links: 'encrypted', notes: CLUSTER.notes }
  const other = await stubAdmin(t, { 'GET /api/status': [{ ...front, id: 'f2', notes: [] }] })
  const f1 = CLUSTER.members[0]!
  const f2 = { ...f1, id: 'f2', adminPort: Number(other.address.split(':')[1]) }
  const members = [f1, f2, { ...f1, id: 'f3', adminPort: await freePort() }]
  const answers = { 'GET /api/cluster': { ...CLUSTER, members }, 'GET /api/status': [front] }
  const { stdout } = await shown(t, answers, 'status')
  t.match(stdout, /3 members, 2 ready\n\n.* UP +LINKS +PROCESSES\n/)
  t.match(
    stdout,
    /\nf2 +front +alive +yes +0\.1\.0 +2h 5m +encrypted +front 100\nf3 +front +alive +- /,
  )
  t.match(stdout, /\nWARNINGS\n {2}f1: the store cannot be reached\n$/)
})

t.test('status has no columns for traffic that a member of 0.9.0 cannot name', async (t) => {
  const traffic = { '/hello': { requestsPerSecond: 1 } }
  const { stdout } = await shown(t, { 'GET /api/status': [{ ...STATUS[0]!, traffic }] }, 'status')
  t.match(stdout, /^ROUTE +KIND /m)
})

t.test('generations are compared within a node, because each counts its own', async (t) => {
  const n1 = STATUS[1]!
  const processes = n1.processes.map((each) => ({ ...each, generation: 2 }))
  const workers = [WORKERS[0]!, { ...WORKERS[1]!, generation: 2 }]
  const answers = {
    'GET /api/status': [n1, { ...n1, id: 'n2', processes }],
    'GET /api/workers': workers,
  }
  for (const command of ['status', 'ps'])
    t.match((await shown(t, answers, command)).stdout, /^(?!.*generation).*n2/s)
  const deploying = { 'GET /api/status': [{ ...n1, processes: [n1.processes[0], processes[1]] }] }
  t.match((await shown(t, deploying, 'status')).stdout, /generation 1, host .*generation 2/)
})

t.test('nodes shows loads and costs', async (t) => {
  const lines = (await shown(t, {}, 'nodes')).stdout.split('\n')
  t.match(lines[0], /^MEMBER +ROLE +STATE +ADMIN +INCARNATION +SPEED +CPU +MEMORY/)
  t.match(lines[1], /^f1 +front +alive +127\.0\.0\.1:7301 +- +- +- +- +- +- +- +- +-$/)
  t.match(
    lines[2],
    /^n1 +node .* 4 +1\.50 +0\.50\/2\.0 +200 MB\/2\.0 GB +3 +12 +2 +3\.123 +120 ms ago$/,
  )
  t.match(lines[4], /^n3 +node +unreachable/)
})

t.test('ps shows keys as a command takes them, and how many workers it leaves out', async (t) => {
  const { stdout } = await shown(t, { 'GET /api/workers': WORKERS }, 'ps', '--limit', '2')
  t.equal(
    stdout,
    `WORKER                  NODE  EPOCH    STATE  REQ/S   CPU  AGE  SESSIONS  NOTE
counter/a%20b%2F%C3%A4  n2        3  12.3 MB   12.3  5.0%   1m         2
counter/b               n1        3   1.2 kB   12.3  5.0%   1m         2  a turn has run for 3 s
… 6 more workers (--limit, --after)
`,
  )
})

const MOVE = {
  class: 'counter',
  key: 'a',
  from: 'n1',
  to: 'n3',
  fromEpoch: 4,
  toEpoch: 5,
  bytes: 1_048_576,
  sessions: 50,
  carried: 1,
  phases: [
    { name: 'prepare', ms: 1.234 },
    { name: 'copy', ms: 42 },
    { name: 'fence', ms: 0.5 },
    { name: 'commit', ms: 1.1 },
    { name: 'switch', ms: 0.25 },
  ],
  stallMs: 1.85,
  commitMs: 1.1,
}

const DETAIL = {
  ...WORKERS[1],
  key: 'a',
  decision: {
    atMs: Date.now() - 61_000,
    subject: 'counter/a',
    why: 'create',
    by: 'n2',
    candidates: [
      { id: 'n1', cost: 3.2, marginal: 0.01234, loadAgeMs: 50 },
      { id: 'n2', cost: 4, marginal: 0.5, loadAgeMs: 0 },
      { id: 'n3', cost: 0, marginal: 0, loadAgeMs: 9000, excluded: 'draining' },
    ],
    chosen: 'n1',
  },
  earlier: [
    {
      atMs: Date.now() - 7_200_000,
      subject: 'counter/a',
      why: 'rebalance',
      by: 'n3',
      candidates: [
        { id: 'n3', cost: 3, marginal: 0.2, loadAgeMs: 0 },
        { id: 'n2', cost: 3, marginal: 0.1, place: 0.7321, loadAgeMs: 5 },
      ],
      chosen: 'n2',
      failure: 'node n2 has no memory',
    },
  ],
  traffic: [
    { with: 'room/x', node: 'n2', messagesPerSecond: 12.34, bytesPerSecond: 5_000 },
    { address: '10.0.0.9', messagesPerSecond: 3, bytesPerSecond: 100 },
  ],
  lastMove: MOVE,
}

t.test('explain shows candidates, traffic and the last move', async (t) => {
  const answers = { 'GET /api/workers/{class}/{key}': DETAIL }
  const { stdout } = await shown(t, answers, 'explain', 'counter/a')
  t.match(stdout, /^counter\/a lives on n1 under epoch 3\n/)
  t.match(stdout, /last decision: create, by n2, \d+m ago; chosen: n1\n/)
  t.match(stdout, /\nn1 +3\.200 +0\.0123 +50 ms old +chosen\n/)
  t.match(stdout, /\nn3 +0\.000 +0\.0000 +9\.0 s old +draining\n/)
  t.match(stdout, /\nbefore: rebalance, by n3, 2h \d+m ago; chosen: n2\n/)
  t.match(stdout, /\nit failed: node n2 has no memory\n/)
  t.match(stdout, /\nn2 +3\.000 +0\.1000 +0\.7321 +5\.00 ms old +chosen\n/)
  t.match(stdout, /\nit talks to room\/x on n2: 12\.3\/s, 5\.0 kB\/s\n/)
  t.match(stdout, /\nit talks to fronts on 10\.0\.0\.9: 3\.0\/s, 100 B\/s\n/)
  t.match(
    stdout,
    `counter/a moved from n1 to n3
  epoch    4 to 5
  carried  1.0 MB, 50 sessions, 1 waiting request
  phases   prepare 1.23 ms, copy 42 ms, fence 0.50 ms, commit 1.10 ms, switch 0.25 ms
  stall    1.85 ms, including 1.10 ms for the store
`,
  )
})

t.test(
  'explain describes a move within a node, and says that no decision is recorded',
  async (t) => {
    const detail = { ...WORKERS[1], key: 'a', lastMove: { ...MOVE, to: MOVE.from } }
    const answers = { 'GET /api/workers/{class}/{key}': detail }
    const { stdout } = await shown(t, answers, 'explain', 'counter/a')
    t.match(stdout, /no decision about it is recorded/)
    t.match(stdout, /last move\ncounter\/a moved to a newer process of n1\n {2}epoch {4}4 to 5\n/)
  },
)
