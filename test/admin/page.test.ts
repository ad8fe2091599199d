import t from 'tap'
import type { ClusterMember, FrontInfo } from '../../src/admin/api.ts'
import type { ClusterView } from '../../src/admin/cluster-view.ts'
import { renderPage } from '../../src/admin/page.ts'
import { gatherPage, type PageData, type PageRoute, trafficOf } from '../../src/admin/page-data.ts'
import { verdictOf } from '../../src/admin/page-verdict.ts'
import type { TrafficSeries } from '../../src/admin/traffic-info.ts'
import type { UpstreamInfo } from '../../src/admin/upstream-info.ts'
import type { NodeStatusInfo } from '../../src/wire/rpc.ts'
import { WORKERS } from '../contract/cli/stub-admin.ts'

const UPSTREAM: UpstreamInfo = {
  backends: [{ name: '/a', queued: 0 }],
  url: 'http://a',
  state: 'in',
  forMs: 0,
  inFlight: 2,
  requests: 0,
  failed: 0,
  outs: 1,
  outMs: 0,
}
const IDLE = series([], [], [])

/** As a front of 0.9.0 reports it. */
function series(requests: number[], errors: number[], p99Ms: (number | null)[]): TrafficSeries {
  return { requestsPerSecond: requests, errorsPerSecond: errors, p99Ms }
}

function statusOf(id: string, more?: Partial<NodeStatusInfo>): NodeStatusInfo {
  const role = id.startsWith('f') ? 'front' : 'node'
  return {
    id,
    role,
    version: '1',
    pid: 1,
    uptimeMs: 0,
    ready: true,
    notes: [],
    mapEpoch: 1,
    processes: [],
    ...more,
  }
}

function memberOf(id: string, state: ClusterMember['state'] = 'alive'): ClusterMember {
  const place = { host: '127.0.0.1', dataPort: 0, adminPort: 1, joined: false, incarnation: 1 }
  const load = { load: null, loadAgeMs: null, workers: 0, speed: null, cost: null }
  return { id, role: statusOf(id).role, state, cordoned: false, draining: false, ...place, ...load }
}

function frontOf(id: string, its = IDLE, upstream?: Partial<UpstreamInfo>): FrontInfo {
  return {
    status: statusOf(id),
    traffic: { all: its, routes: { '/a': its }, targets: { 'http://a': its } },
    upstreams: [{ ...UPSTREAM, ...upstream }],
    listeners: [],
    certificates: { total: 0, firstToExpire: [] },
  }
}

function dataOf(
  fronts: FrontInfo[],
  more: Partial<PageData> & { members?: ClusterMember[]; route?: Partial<PageRoute> } = {},
): PageData {
  const { members = fronts.map(({ status }) => memberOf(status.id)) } = more
  const traffic = trafficOf(fronts, 'routes', '/a')
  return {
    self: 'f1',
    isDirect: true,
    cluster: { cluster: 'demo', mapEpoch: 1, members, routes: [], notes: [] },
    statuses: fronts.map(({ status }) => status),
    fronts,
    routes: [
      {
        row: '/a',
        takes: '/a',
        goesTo: 'a',
        kind: 'upstreams',
        backend: '/a',
        command: undefined,
        traffic,
        ...more.route,
      },
    ],
    history: undefined,
    schedules: [],
    workers: [],
    query: { order: 'load', limit: 100 },
    ...more,
  }
}

const htmlOf = (data: PageData): string => renderPage(data).split('</script>').slice(1).join()
const textOf = (data: PageData): string =>
  htmlOf(data).replace(/(<title>.*?<\/title>|<[^>]*>|\s)+/g, ' ')

t.test('shows that a worker is frozen or quarantined', async (t) => {
  const worker = { ...WORKERS[0]!, frozen: true, quarantined: true } as const
  t.match(textOf(dataOf([], { workers: [worker] })), 'frozen; quarantined: a host process')
})

t.test('escapes text that strangers can choose', async (t) => {
  const evil = `"><b x='\`<b x>\`'>&`
  const front = frontOf('f1', IDLE, {
    url: evil,
    state: 'out',
    why: evil,
    backends: [{ name: evil, queued: 0 }],
  })
  const change = {
    release: evil,
    by: evil,
    commit: evil,
    why: evil,
    atMs: 0,
    isKept: true,
    kind: 'push',
  } as const
  const html = htmlOf(
    dataOf([front], {
      statuses: [statusOf('f1', { notes: [evil] })],
      route: { takes: evil, goesTo: evil },
      history: [
        { ...change, outcome: 'undone', isCurrent: false },
        { ...change, outcome: 'accepted', isCurrent: true },
      ],
      workers: [{ ...WORKERS[0]!, key: evil }],
      query: { order: 'load', limit: 1, contains: evil },
      worker: evil,
      state: evil,
      schedules: evil,
    }),
  )
  t.notMatch(html, '<b x')
  t.ok(html.split('&#60;b x').length > 20)
})

t.test('adds up the traffic of all fronts, and shows their views of an upstream', async (t) => {
  const [first, second] = [series([1, 2, 6], [0, 0, 3], [5, null, 8]), series([4], [1], [20])]
  const text = textOf(dataOf([frontOf('f1', first), frontOf('f2', second, { state: 'out' })]))
  t.match(text, '/a a 10 40% 0.0% 20 ms')
  t.match(text, 'http://a /a out at f2 for 0s 10 40% 0.0% 20 ms 4')
})

t.test('says that the site serves only if it has answered', async (t) => {
  const says = (...given: Parameters<typeof dataOf>): string => {
    const { tone, headline, detail } = verdictOf(dataOf(...given))
    return `${tone}: ${headline}. ${detail}`
  }
  const good = series([10], [0], [5])
  t.match(says([frontOf('f1', good)]), 'good: The site serves')
  t.match(says([frontOf('f1')]), /^: The site is ready/)
  t.match(says([frontOf('f1', series([10], [1], [5]))]), 'warm: Some requests fail')
  t.match(says([frontOf('f1', series([10], [9], [5]))]), 'hot: The site is down. /a: requests fail')
  t.match(
    says([frontOf('f1', IDLE, { state: 'out' })]),
    'hot: The site is down. /a: all servers are out',
  )
  t.match(says([frontOf('f1', good, { state: 'out' })]), 'good', 'a server that is out may serve')
  const saysOf = (its: TrafficSeries, responds: boolean): string => {
    const rates = { requestsPerSecond: 0, errorsPerSecond: 0, gaveUpPerSecond: 0, inFlight: 1 }
    const status = statusOf('f1', { traffic: { '/a': { ...rates, responds } } })
    return says([{ ...frontOf('f1', its), status }])
  }
  t.match(saysOf(good, false), /^: No recent response/)
  t.match(saysOf(IDLE, true), 'good: The site serves', 'streams have begun')
  t.match(says([], { members: [memberOf('f1')] }), 'warm: It is not known')
  t.match(says([], { members: [memberOf('f1', 'unreachable')] }), 'hot: No front answers')
  const members = [memberOf('f1'), memberOf('n1')]
  const route = { kind: 'command', command: 'web' } as const
  t.match(says([frontOf('f1')], { members, route, statuses: [statusOf('n1')] }), 'no copy is ready')
  t.notMatch(says([frontOf('f1')], { members, route }), 'no copy', 'the node has not answered')
})

t.test('shows the schedules of an imported project, and reads them seldom', async (t) => {
  const schedule = {
    name: 'nightly',
    class: 'app',
    key: 'a',
    rule: '0 3 * * *',
    nextMs: 0,
    attempts: 0,
  }
  const asked: string[] = []
  const view = {
    selfId: 'f1',
    config: { schedules: {}, routes: [], classes: new Map([['app', { schedules: [schedule] }]]) },
    cluster: () => dataOf([]).cluster,
    status: async () => [],
    ask: async (name: string) => (asked.push(name) && name === 'schedules' ? [schedule] : []),
  } as unknown as ClusterView
  const request = { worker: null, query: dataOf([]).query, terms: { keys: [] } } as never
  for (let i = 0; i < 3; i++) t.match(textOf(await gatherPage(view, request)), 'nightly')
  t.same(asked, ['workers', 'schedules', 'workers', 'workers'])
})
