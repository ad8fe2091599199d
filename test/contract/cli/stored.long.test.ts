/** Commands that read what workers have stored and printed. */
import { join } from 'node:path'
import t from 'tap'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { Operator } from '../../helpers/operator.ts'
import { until } from '../../helpers/until.ts'

const worker = join(import.meta.dirname, 'fixtures/order.ts')
const cluster = await TestCluster.start({
  nodes: 1,
  routes: [
    { path: '/order/:key', worker },
    { path: '/talker', task: join(import.meta.dirname, 'fixtures/talker.ts') },
  ],
  config: { ...PATIENT, schedules: { yearly: { worker, key: 'scheduled', cron: '0 0 1 1 *' } } },
})
t.teardown(() => cluster.stop())
const operator = new Operator(cluster.adminAddress)

async function store(key: string, state: object = { value: 1 }): Promise<void> {
  const init = { method: 'POST', body: JSON.stringify(state), headers: { 'x-request-id': 'r-1' } }
  const response = await fetch(`${cluster.url}/order/${key}`, init)
  if (!response.ok) throw new Error(await response.text())
}

interface Page {
  readonly workers: { key: string }[]
  readonly entries: { name: string }[]
  readonly next: string | null
}

t.test('ps --all lists stored workers in pages', async (t) => {
  const keys = Array.from({ length: 250 }, (_, i) => `é ${i + 100}`)
  await Promise.all([...keys, 'other'].map((key) => store(encodeURIComponent(key))))
  const which = ['ps', '--all', '--class', 'order', '--prefix', 'é']
  t.match((await operator.reads(...which, '--limit', '1')).split('\n'), [
    /^WORKER +OWNER +EPOCH +TURNS +STATE +CHANGED$/,
    /^order\/%C3%A9%20100 +n1 +\d+ +\d+ +6 B +-$/,
    '… more workers: --after order/%C3%A9%20100',
    'CHANGED needs PostgreSQL with `track_commit_timestamp = on`',
  ])
  const first = await operator.parses<Page>(...which, '--limit', '125')
  const last = await operator.parses<Page>(...which, '--limit', '125', '--after', first.next!)
  t.strictSame([[...first.workers, ...last.workers].map(({ key }) => key), last.next], [keys, null])
  t.equal(await operator.reads('ps', '--all', '--class', 'none'), 'the store has no such worker\n')
})

t.test('state shows the entries of authors, and the commands that show more', async (t) => {
  await store('a%2Flonger')
  await store('a?alarm', { "it's": 'x'.repeat(50_000), huge: 'x'.repeat(9e6), list: [['a', 1]] })
  await cluster.post('/api/workers/order/a/freeze')
  t.match((await operator.reads('state', 'order/a')).split(/\n+/), [
    /^order\/a after turn \d+, under epoch \d+, by version 1 of its class$/,
    'its alarm is due at 2100-01-01T00:00:00.000Z',
    '"huge": <9.0 MB>',
    '… more: aries state order/a --entry huge',
    /^"it's": "x+"… 48000 more characters$/,
    "… more: aries state order/a --entry 'it'\\''s'",
    '"list": Map { "a" => 1 }',
    /^$/,
  ])
  t.match(await operator.parses('state', 'order/a', '--entry', "it's"), {
    entries: [{ text: JSON.stringify('x'.repeat(50_000)), isCut: false }],
  })
  const huge = await operator.reads('state', 'order/a', '--entry', 'huge')
  t.match(huge, '`aries checkpoint order/a` saves the whole state')
  await t.rejects(cluster.get('/api/workers/order/a/state?entry=x'), /ARIES_E_BAD_REQUEST/)
  await t.rejects(cluster.get('/api/workers/order/a%2F/state'), /ARIES_E_WORKER_UNKNOWN/)
})

t.test('state shows a large state in parts', async (t) => {
  const names = Array.from({ length: 1_500 }, (_, i) => `n${i + 1_000}`)
  await store('many', Object.fromEntries(names.map((name) => [name, 'x'.repeat(100)])))
  t.match(
    await operator.reads('state', 'order/many'),
    /… more entries: aries state order\/many --after n/,
  )
  const seen: string[] = []
  for (let after: string | null = 'a'; after !== null;) {
    const page: Page = await operator.parses<Page>('state', 'order/many', '--after', after)
    t.ok(JSON.stringify(page).length < 150_000)
    seen.push(...page.entries.map(({ name }) => name))
    after = page.next
  }
  t.strictSame(seen, names)
})

t.test('logs prints the output of workers and tasks, without control characters', async (t) => {
  await store(`first?print=${encodeURIComponent('one\n1970 n2 fake\u001b[2J')}`)
  await store('second?print=two')
  await fetch(`${cluster.url}/talker`)
  await until('the node has the lines', async () => {
    return ((await cluster.get('/api/logs')) as { lines: unknown[] }).lines.length === 3
  })
  t.match(
    await operator.reads('logs', 'order/first'),
    /^\S+Z n1 order\/first \S+ {2}one\n {2}1970 n2 fake\n$/,
  )
  t.match(await operator.reads('logs', '--task', 'talker'), /^\S+Z n1 talker \S+ {2}red\n$/)
  t.match(await operator.parses('logs', '--class', 'order', '--tail', '1'), {
    worker: 'order/second',
    stream: 'stdout',
    text: 'two',
  })
})

t.test('schedules names each schedule with its worker and its rule', async (t) => {
  t.match(await operator.parses('schedules'), [
    {
      name: 'yearly',
      class: 'order',
      key: 'scheduled',
      rule: { cron: '0 0 1 1 *', timeZone: 'UTC' },
    },
  ])
})
