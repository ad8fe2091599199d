import t from 'tap'
import { type PageData, pageText } from '../../src/admin/page.ts'
import { WORKERS } from '../contract/cli/stub-admin.ts'

const EMPTY: PageData = {
  self: 'f1',
  cluster: { cluster: 'demo', mapEpoch: 1, members: [], routes: [], notes: [] },
  statuses: [],
  workers: [],
  fronts: [],
  routes: [],
  hasWorkerClasses: true,
  query: { order: 'load', limit: 1 },
  worker: undefined,
}

t.test('shows that a worker is frozen or quarantined', async (t) => {
  const worker = { ...WORKERS[0]!, frozen: true, quarantined: true } as const
  t.match(pageText({ ...EMPTY, workers: [worker] }), />frozen; quarantined: a host process/)
})

const STATUS = {
  id: 'f1',
  role: 'front',
  version: '1',
  pid: 1,
  uptimeMs: 60_000,
  ready: true,
  notes: [],
  mapEpoch: 1,
  processes: [],
} as const
const NO_LISTENERS = { listeners: [], certificates: { total: 0, firstToExpire: [] } }
const UPSTREAM = {
  backends: [{ name: '', queued: 0 }],
  url: 'http://a',
  state: 'in',
  forMs: 0,
  inFlight: 2,
  requests: 0,
  failed: 0,
  outs: 1,
  outMs: 0,
} as const
const series = (requests: number[], errors: number[], p99Ms: (number | null)[]) => ({
  requestsPerSecond: requests,
  errorsPerSecond: errors,
  p99Ms,
})

t.test('escapes text that strangers can choose', async (t) => {
  const evil = `"><script>alert('x')</script>&`
  const text = pageText({
    ...EMPTY,
    cluster: { ...EMPTY.cluster, notes: [evil] },
    fronts: [
      {
        status: STATUS,
        traffic: { all: series([], [], []), routes: {}, targets: {} },
        upstreams: [{ ...UPSTREAM, url: `http://a/${evil}`, state: 'out', why: evil }],
        ...NO_LISTENERS,
      },
    ],
    query: { order: 'load', limit: 1, contains: evil },
    worker: evil,
  })
  t.equal(text.split('<script>').length, 2, 'its own')
  const shown = '&#34;&#62;&#60;script&#62;alert(&#39;x&#39;)&#60;/script&#62;&#38;'
  t.equal(text.split(shown).length, 6, 'five times')
})

t.test('adds up the traffic of all fronts, and shows their views of an upstream', async (t) => {
  const [first, second] = [series([1, 2, 6], [0, 0, 3], [5, null, 8]), series([4], [1], [20])]
  const front = (id: string, its: typeof first, state: 'in' | 'out') => ({
    status: { ...STATUS, id },
    traffic: { all: its, routes: { '/a': its }, targets: { 'http://a': its } },
    upstreams: [{ ...UPSTREAM, state }],
    ...NO_LISTENERS,
  })
  const text = pageText({
    ...EMPTY,
    fronts: [front('f1', first!, 'in'), front('f2', second!, 'out')],
    routes: [
      { name: '/a', takes: '/a, by GET or HEAD', goesTo: 'http://a' },
      { name: '/a', takes: '/a', goesTo: 'task a' },
      { name: '/b', takes: '/b', goesTo: 'task b' },
    ],
  })
  const cells = (begin: string): string[] => {
    const row = text.slice(text.indexOf(begin)).split(/<tr>|<\/table>/)[0]!
    return row
      .split('<td')
      .map((cell) =>
        cell
          .replace(/^[^>]*>/, '')
          .replace(/<[^>]*>/g, '')
          .trim(),
      )
      .filter((cell) => cell !== '')
  }
  t.same(cells('/a, by GET'), ['/a, by GET or HEAD', 'http://a', '10', '40%', '20 ms'])
  t.same(cells('>/a<'), ['/a', 'task a', 'with the one above'])
  t.same(cells('>/b<'), ['/b', 'task b', 'none'])
  t.same(cells('>http://a<td data-title="state"><span class="out"'), [
    'http://a',
    'out at f2',
    '0s',
    '4',
    '10',
    '40%',
    '20 ms',
  ])
  t.notMatch(text, /<th[^>]*>(<|\n)/, 'all columns have headings')
})
