import { lstatSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { ariesHere } from './aries.ts'
import { asked } from './asked.ts'
import { CLUSTER, DETAIL, MOVE, WORKERS } from './stub-admin.ts'

const MEMBERS = { 'GET /api/cluster': CLUSTER }

t.test(
  'ps shows the workers as they are answered, with keys as a command takes them',
  async (t) => {
    const { code, stdout } = await asked(t, { 'GET /api/workers': WORKERS, ...MEMBERS }, ['ps'])
    t.equal(code, 0)
    t.equal(
      stdout,
      `WORKER                  NODE  EPOCH    STATE  REQ/S   CPU  AGE  SESSIONS  NOTE
counter/a%20b%2F%C3%A4  n2        3  12.3 MB   12.3  5.0%   1m         2
counter/b               n1        3   1.2 kB   12.3  5.0%   1m         2  a turn has run for 3 s
`,
    )
  },
)

t.test('ps shows as many as wanted, and how many there are more', async (t) => {
  const answers = { 'GET /api/workers': WORKERS, ...MEMBERS }
  const args = ['ps', '--limit', '2', '--after', 'counter/a']
  const { stdout, requests } = await asked(t, answers, args)
  t.match(stdout, /\n… 6 more workers \(--limit, --after\)\n$/)
  const asking = requests.find(({ url }) => url.startsWith('/api/workers'))
  t.equal(asking?.url, '/api/workers?limit=2&order=name&after=counter%2Fa')
  t.equal((await ariesHere(['ps', '--limit', '0'])).code, 2)
})

t.test('ps says so when there is none', async (t) => {
  const { stdout } = await asked(t, { 'GET /api/workers': [], ...MEMBERS }, ['ps'])
  t.match(stdout, /no worker is open/)
  const rest = await asked(t, { 'GET /api/workers': [], ...MEMBERS }, [
    'ps',
    '--after',
    'counter/a',
  ])
  t.equal(rest.stdout, 'no worker comes after counter/a\n')
})

t.test('move does nothing if the worker is already there', async (t) => {
  const there = { ...MOVE, to: MOVE.from, toEpoch: MOVE.fromEpoch }
  const answers = { 'POST /api/workers/{class}/{key}/move': there }
  const { code, stdout } = await asked(t, answers, ['move', 'counter/a', 'n1'])
  t.equal(code, 0)
  t.equal(stdout, 'counter/a is already on n1: nothing to do\n')
})

t.test('move asks for the move and prints all of it', async (t) => {
  const { code, stdout, requests } = await asked(
    t,
    { 'POST /api/workers/{class}/{key}/move': MOVE },
    ['move', 'counter/a%20b', 'n3'],
  )
  t.equal(code, 0)
  t.strictSame(requests.slice(1), [
    {
      method: 'POST',
      url: '/api/workers/counter/a%20b/move',
      contentType: 'application/json',
      body: '{"to":"n3"}',
    },
  ])
  t.equal(
    stdout,
    `counter/a moved from n1 to n3
  epoch    4 to 5
  carried  1.0 MB, 50 sessions, 1 waiting request
  phases   prepare 1.23 ms, copy 42 ms, fence 0.50 ms, commit 1.10 ms, switch 0.25 ms
  stall    1.85 ms, including 1.10 ms for the store
`,
  )
})

t.test('explain shows the candidates with their costs', async (t) => {
  const answers = { 'GET /api/workers/{class}/{key}': DETAIL }
  const { code, stdout } = await asked(t, answers, ['explain', 'counter/a'])
  t.equal(code, 0)
  t.match(stdout, /^counter\/a lives on n1 under epoch 3\n/)
  t.match(stdout, /last decision: create, by n2, 1m ago; chosen: n1\n/)
  t.match(stdout, /\nn1 +3\.200 +0\.0123 +50 ms old +chosen\n/)
  t.match(stdout, /\nn3 +0\.000 +0\.0000 +9\.0 s old +draining\n/)
  t.match(stdout, /\nbefore: rebalance, by n3, 2h 0m ago; chosen: n2\n/)
  t.match(stdout, /\nit failed: node n2 has no memory\n/)
  t.match(stdout, /\nn2 +3\.000 +0\.1000 +0\.7321 +5\.00 ms old +chosen\n/)
  t.match(stdout, /\nit talks to room\/x on n2: 12\.3\/s, 5\.0 kB\/s\n/)
  t.match(stdout, /\nit talks to fronts on 10\.0\.0\.9: 3\.0\/s, 100 B\/s\n/)
  t.match(stdout, /last move\ncounter\/a moved from n1 to n3/)
})

t.test('explain says why the node of the worker is careful', async (t) => {
  const caution = { times: 4, peers: ['n2', 'n3'], ageMs: 12_000, promised: 0.14, brought: 0.01 }
  const answers = { 'GET /api/workers/{class}/{key}': { ...DETAIL, caution } }
  const { stdout } = await asked(t, answers, ['explain', 'counter/a'])
  t.match(stdout, /\nn1 is careful: it moves work only for 4 times the usual difference in load\n/)
  t.match(stdout, /\n {2}12s ago, moves to n2, n3 had narrowed a difference by 1% .*, not by 14%\n/)
})

t.test('explain describes a move between processes of one node', async (t) => {
  const detail = { ...DETAIL, lastMove: { ...MOVE, to: MOVE.from } }
  const answers = { 'GET /api/workers/{class}/{key}': detail }
  const { stdout } = await asked(t, answers, ['explain', 'counter/a'])
  t.match(stdout, /last move\ncounter\/a moved to a newer process of n1\n {2}epoch {4}4 to 5\n/)
})

t.test('explain says when no decision is recorded', async (t) => {
  const { decision: _, earlier: __, lastMove: ___, ...detail } = DETAIL
  const answers = { 'GET /api/workers/{class}/{key}': detail }
  const { stdout } = await asked(t, answers, ['explain', 'counter/a'])
  t.match(stdout, /no decision about it is recorded/)
})

t.test('a file that cannot be written is no fault of Aries', async (t) => {
  const answers = { 'GET /api/workers/{class}/{key}/checkpoint': new Uint8Array(10) }
  const folder = t.testdir()
  const device = join(folder, 'full')
  symlinkSync('/dev/full', device)
  for (const [file, words] of [
    [join(folder, 'none/a.checkpoint'), /^aries: ENOENT: .*none\/a\.checkpoint/],
    [device, /^aries: ENOSPC: /],
  ] as const) {
    const { code, stderr } = await asked(t, answers, ['checkpoint', 'counter/a', '--output', file])
    t.equal(code, 1)
    t.match(stderr, words)
    t.notMatch(stderr, /Report it/)
  }
  t.ok(lstatSync(device).isSymbolicLink(), 'a device is not replaced')
})

t.test('refuses an invalid worker name before it sends a request', async (t) => {
  for (const name of ['counter', '/a', 'counter/', '1x/a', 'counter/%zz']) {
    const { code, stderr, requests } = await asked(t, {}, ['explain', name])
    t.equal(code, 2)
    t.match(stderr, /is not <class>\/<key>/)
    t.strictSame(requests, [])
  }
})

t.test('freeze and thaw say what they have done', async (t) => {
  const said = {
    freeze: 'accepts no requests; `aries thaw counter/a%20b` puts it back into use',
    thaw: 'accepts requests again',
  }
  for (const [command, words] of Object.entries(said)) {
    const endpoint = `POST /api/workers/{class}/{key}/${command}`
    const answers = { [endpoint]: {}, ...MEMBERS }
    const { stdout, requests } = await asked(t, answers, [command, 'counter/a%20b'])
    t.equal(stdout, `counter/a%20b ${words}\n`)
    t.equal(requests.at(-1)?.url, `/api/workers/counter/a%20b/${command}`)
    const json = await asked(t, answers, [command, 'counter/a%20b', '--json'])
    t.same(JSON.parse(json.stdout), { cluster: 'demo' })
  }
})

t.test('delete wants to be sure', async (t) => {
  const answers = { 'POST /api/workers/{class}/{key}/delete': {}, ...MEMBERS }
  const unsure = await asked(t, answers, ['delete', 'counter/a%20b'])
  t.match(unsure, { code: 2, stderr: /Delete counter\/a%20b with its state\? .*--yes/ })
  t.notOk(unsure.requests.some(({ method }) => method === 'POST'))
  const sure = await asked(t, answers, ['delete', 'counter/a%20b', '--yes', '--json'])
  t.equal(sure.code, 0)
  t.same(JSON.parse(sure.stdout), { cluster: 'demo' })
  t.equal(sure.requests.at(-1)?.url, '/api/workers/counter/a%20b/delete')
})
