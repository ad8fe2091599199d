import { execFileSync } from 'node:child_process'
import t from 'tap'
import { firewallOf } from '../../src/setup/cluster-steps.ts'
import { type Facts, parseFacts } from '../../src/setup/facts.ts'
import type { Link } from '../../src/setup/links.ts'
import { destinationsOf, mapOf, type Project, settingsOf } from '../../src/setup/project.ts'
import { planWithChange } from '../../src/setup/replace.ts'
import type { Situation } from '../../src/setup/situation.ts'
import { ownStore, shippedStore } from '../../src/setup/store-steps.ts'

const build = { version: '0.10.0', hash: 'b', time: '2027-02' }
const ONE: Project = {
  config: { file: 'aries.yaml', text: 'listeners: [{ http: 0.0.0.0:80 }]\nssh: root@m1\n' },
  map: {
    file: 'cluster.yaml',
    text: `cluster: shop
epoch: 2
nodes:
  - id: n1 # mine
    host: 127.0.0.1
    gossip: 7101
    data: 7201
    admin: 7301
fronts: [{ id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }]
`,
  },
}
const STORE = shippedStore(['10.0.0.1', '10.0.0.2'], '10.0.0.3')
const OWN_URL = 'postgres://shop@db.example/shop'

const bare = (n: number, more = ''): Facts =>
  parseFacts(
    `${more}\nsystem debian 12\narch amd64\nsystemd\ndisk /var 9000000\naddresses 172.17.0.1 203.0.113.${n} 10.0.0.${n}\nnow 0`,
    0,
    0,
  )
const serving = (n: number, map: string, more = ''): Facts => ({
  ...bare(n, `cluster shop\nkey\ndata\nrelease\npushes\n${more}`),
  installed: build,
  map,
  units: [`aries-node@n${n}`, `aries-front@f${n}`].map((name) => ({
    name,
    isActive: true,
    isEnabled: true,
    build,
  })),
})
const FIRST = serving(1, ONE.map.text, 'socket udp 0100007F:1BBD 7 aries-node@n1.service node')

function plan(project: Project, all: readonly Facts[], more: Partial<Situation> = {}) {
  const named = destinationsOf(settingsOf(project.config))
  const machines = all.map((facts, i) => {
    const destination = `root@m${i + 1}`
    return { destination, facts, isNamed: named.includes(destination), addresses: [] }
  })
  const result = planWithChange({
    project,
    machines,
    build,
    domains: [],
    dns: new Map(),
    mayGoBack: false,
    ...more,
  })
  for (const step of result.steps)
    if ('script' in step) execFileSync('sh', ['-nc', `${step.script}\n${step.from?.script ?? ''}`])
  return {
    ...result,
    names: result.steps.map(({ name, machine = '' }) => name + machine.slice(6)).join(' '),
  }
}

const grown = plan(ONE, [FIRST, bare(2), bare(3)])
function whole(n: number): Facts {
  const facts = serving(
    n,
    grown.project.map.text,
    'postgres-packages\npostgres-data\npostgres b\npostgres-up',
  )
  const firewall = firewallOf(mapOf(grown.project.map), `10.0.0.${n}`, STORE)
  return { ...facts, shared: { ...facts.shared, store: STORE, storeInUse: STORE.url, firewall } }
}
const WHOLE = [1, 2, 3].map(whole)

t.test('one machine grows to three, in the order that keeps it serving', async (t) => {
  t.match(
    grown.names,
    'postgres3 postgres1 postgres2 standby3 copy-store1 cluster-file2 use-store2 cluster-file3 use-store3 start2 use-store1 cluster-file1 move-store1 start2 start3',
  )
  t.match(grown.project.config.text, 'ssh: [root@m1, root@m2, root@m3]\n')
  t.match(mapOf(grown.project.map), {
    epoch: 3,
    nodes: [1, 2, 3].map((n) => ({ id: `n${n}`, host: `10.0.0.${n}`, ports: '7400-7499' })),
    fronts: [1, 2, 3].map((n) => ({ id: `f${n}`, host: `10.0.0.${n}` })),
  })
  t.same(grown.entrances, ['203.0.113.1', '203.0.113.2', '203.0.113.3'])
  t.equal(
    plan(grown.project, [FIRST, bare(2), bare(3)]).names,
    grown.names.replace('project project ', ''),
  )
  t.equal(plan(grown.project, WHOLE).names, '')
})

t.test('a further machine joins as a member, and all others learn of it first', async (t) => {
  t.equal(
    plan(grown.project, [...WHOLE, bare(4)]).names,
    'project project mark4 passwords4 install4 key4 configure4 firewall1 firewall2 firewall3 firewall4 standby3 cluster-file2 cluster-file3 cluster-file4 use-store4 cluster-file1 start4 serve4',
  )
})

t.test("any size may have the user's store, which no file of the project names", async (t) => {
  t.equal(
    plan(ONE, [FIRST], { storeUrl: OWN_URL }).names,
    'new-passwords1 copy-store1 use-store1 move-store1',
  )
  const two = plan(ONE, [FIRST, bare(2)], { storeUrl: OWN_URL })
  t.notMatch(two.names, /postgres|^$/)
  t.notMatch(JSON.stringify(two.project), 'db.example')
  const store = ownStore(OWN_URL)
  const moved = { ...FIRST, shared: { ...FIRST.shared, store, storeInUse: store.url } }
  t.equal(plan(ONE, [moved], { storeUrl: OWN_URL }).names, '')
})

t.test('a backup of several machines is restored onto one', async (t) => {
  const backup = {
    cluster: 'shop',
    version: '0.10.0',
    arch: 'x64',
    takenAt: '2027-02-03T04:05:06Z',
  }
  const withAddress = plan(grown.project, WHOLE, { virtualIps: ['10.0.0.100'] }).project
  const { project } = plan(withAddress, [bare(1)], { backup })
  t.match(project.config.text, 'ssh: [root@m1]\n')
  t.match(mapOf(project.map), {
    epoch: 5,
    nodes: { length: 1, 0: { host: '127.0.0.1' } },
    virtualAddresses: undefined,
  })
})

t.test('set-up refuses an unsafe cluster', async (t) => {
  const cases: [ReturnType<typeof plan>, RegExp][] = [
    [plan(ONE, [FIRST, bare(2)]), /two machines cannot .* --store/],
    [plan(ONE, [FIRST, bare(2), bare(2)]), /named twice/],
    [plan(ONE, [FIRST, bare(2), bare(3, 'system debian 13')]), /same version of PostgreSQL/],
    [plan(ONE, [FIRST, bare(2), bare(3, 'disk /var 1000000')]), /m3: the store needs 2 GiB/],
    [plan(ONE, [FIRST, bare(2), bare(3, 'postgres-data')]), /set-up has not made/],
    [plan(ONE, [FIRST, bare(2), bare(3, 'socket tcp 00000000:1CA4 7 x y')]), /TCP port 7332/],
    [plan(ONE, [{ ...FIRST, installed: { ...build, hash: 'a' } }, bare(2), bare(3)]), /upgrade it/],
    [plan(ONE, [FIRST, bare(2, 'socket tcp 00000000:1D1F 7 x y'), bare(3)]), /TCP port 7455/],
    [plan(ONE, [FIRST, bare(2)], { storeUrl: 'postgres://shop@localhost/shop' }), /at localhost/],
    [plan(ONE, WHOLE.slice(0, 1)), /has a later cluster file/],
    [plan(ONE, [FIRST], { virtualIps: ['10.0.0.100'] }), /needs several/],
    [plan(grown.project, WHOLE, { virtualIps: ['10.0.0.2'] }), /is the address of a machine/],
    [plan(grown.project, WHOLE, { storeUrl: OWN_URL }), /already have another store/],
    [plan(grown.project, WHOLE.with(0, bare(1))), /m1: it has lost its part of the store/],
    [plan(grown.project, WHOLE.with(2, bare(9))), /has n3 at 10.0.0.3, which none/],
  ]
  for (const [result, words] of cases)
    t.match(result, { refusals: [words], names: /^$/ }, `${words}`)
})

t.test('the addresses follow from the test of each pair', async (t) => {
  const linksIn = (network: string): Link[] =>
    [1, 2, 3].flatMap((from) =>
      [1, 2, 3].flatMap((to) =>
        ['TCP', 'UDP', 'ping'].map((kind) => ({
          from: `root@m${from}`,
          to: `${network}.${to}`,
          kind,
          source: `${network}.${from}`,
        })),
      ),
    )
  const tested = (links: Link[]) => plan(ONE, [FIRST, bare(2), bare(3)], { links })
  t.match(
    tested([...linksIn('203.0.113'), ...linksIn('10.0.0')]).project.map.text,
    'n3, host: 10.0.0.3',
  )
  t.match(tested(linksIn('203.0.113')).project.map.text, 'n3, host: 203.0.113.3')
  t.match(
    tested(linksIn('10.0.0').filter(({ to, kind }) => to + kind !== '10.0.0.2UDP')).refusals,
    [
      /m2: 10.0.0.1 and 10.0.0.3 cannot reach it at 10.0.0.2 by UDP;/,
      /nftables, in the input chain of \/etc\/nftables.conf, .*: ip saddr \{ 10.0.0.1, 10.0.0.3 \}/,
      /ufw allow from 10.0.0.1;/,
    ],
  )
  t.match(tested(linksIn('10.0.0').map((link) => ({ ...link, source: '10.9.9.9' }))).refusals, [
    /without NAT/,
  ])
})

/** The machines with these numbers. Without `old`, the project names them all. */
function change(
  project: Project,
  all: Record<number, Facts>,
  old?: number,
  successor?: number,
  facts?: Facts,
) {
  const name = (n: number | string): string => `root@m${n}`
  const machines = Object.entries(all).map(([n, facts]) => ({
    destination: name(n),
    facts,
    isNamed: true,
    addresses: [],
  }))
  const leaving =
    old === undefined
      ? undefined
      : {
          old: name(old),
          successor: successor === undefined ? undefined : name(successor),
          facts,
          addresses: [],
        }
  const dns = new Map([['shop.example', ['203.0.113.3']]])
  return plan(project, [], { machines, leaving, dns })
}
const [A, B, C] = WHOLE as [Facts, Facts, Facts]

t.test('a successor gets the members of a dead server, and the next run finishes', async (t) => {
  const first = change(grown.project, { 1: A, 2: B, 9: bare(9) }, 3, 9)
  t.match(
    first.names,
    /^mark9 passwords9 install9 key9 configure9 postgres-packages9 leave-monitor1 .* note-change9 project project .* postgres9 join-monitor1 .* start9 .* rotate-key1 standby9 end-change1 /,
  )
  t.match(first.project.config.text, 'ssh: [root@m1, root@m2, root@m9]\n')
  t.match(mapOf(first.project.map), { epoch: 4, nodes: { 2: { id: 'n3', host: '10.0.0.9' } } })
  const note = first.steps.find(({ name }) => name === 'note-change') as { args: readonly string[] }
  const noted = { ...A, shared: { ...A.shared, change: JSON.parse(note.args[0]!) } }
  for (const project of [grown.project, first.project]) {
    const next = change(project, { 1: noted, 2: B, 9: bare(9) })
    t.same(next.project, first.project)
    t.match(next.names, /^(?!.*leave-monitor).* postgres9 join-monitor1 .* rotate-key1/)
  }
  t.match(change(grown.project, { 1: noted, 2: B, 3: C }).refusals, [
    /first finish `aries setup --replace root@m3 root@m9`/,
  ])
})

t.test('a machine at the same address changes no file, and joins as the standby', async (t) => {
  const { names, steps, project } = change(grown.project, { 1: bare(1), 2: B, 3: C }, 1, 1)
  t.same(project, grown.project)
  t.match(names, /drop-server3 note-change1 .* postgres1 /)
  t.match(
    steps.find(({ name }) => name === 'postgres'),
    { args: ['standby'] },
  )
})

t.test('a further member takes over the part of the store of a removed machine', async (t) => {
  const four = plan(grown.project, [...WHOLE, bare(4)]).project
  const D = {
    ...serving(4, four.map.text),
    shared: {
      ...A.shared,
      hasPostgresPackages: false,
      hasPostgresData: false,
      postgresBuild: undefined,
    },
  }
  const { names, project, questions } = change(four, { 1: A, 2: B, 4: D }, 3, undefined, C)
  t.match(names, /^postgres-packages4 retire3 leave-monitor1 .* postgres4 /)
  t.match(project.config.text, 'ssh: [root@m1, root@m2, root@m4]\n')
  t.same(
    mapOf(project.map).fronts.map(({ id }) => id),
    ['f1', 'f2', 'f4'],
  )
  t.match(questions, [/shop.example still leads to root@m3/])
  t.same(
    mapOf(change(four, { 2: B, 3: C, 4: D }, 1).project.map).nodes.map(({ id }) => id),
    ['n2', 'n3', 'n4'],
  )
})

t.test("with the user's store, one machine may be left", async (t) => {
  const store = ownStore(OWN_URL)
  const { project } = plan(ONE, [FIRST, bare(2)], { storeUrl: OWN_URL })
  const last = {
    ...serving(2, project.map.text),
    shared: { ...FIRST.shared, store, storeInUse: store.url, firewall: 'old' },
  }
  const { names, warnings } = change(project, { 2: last }, 1)
  t.equal(
    names,
    'note-change2 project project note-store2 firewall2 cluster-file2 serve2 rotate-key2 end-change2',
  )
  t.match(warnings.at(-1), "the store's password")
})

t.test('set-up refuses to give up a machine that the cluster cannot spare', async (t) => {
  t.match(change(grown.project, { 1: A, 2: B }, 3).refusals, [/needs three machines/])
  t.match(change(ONE, { 9: bare(9) }, 1, 9).refusals, [/restore a backup/])
  t.match(change(grown.project, { 1: A, 2: B, 3: C }, 3, 3).refusals, [/name a bare machine/])
  t.match(change(grown.project, { 1: A, 2: B, 9: bare(9, 'system debian 13') }, 3, 9).refusals, [
    /same version/,
  ])
})

t.test('set-up gives up no machine with files that lack the change of a colleague', async (t) => {
  for (const { project } of [
    plan(grown.project, [...WHOLE, bare(4)]),
    plan(grown.project, WHOLE, { virtualIps: ['10.0.0.100'] }),
  ]) {
    const [a, b] = WHOLE.map((facts) => ({ ...facts, map: project.map.text })) as [Facts, Facts]
    t.match(change(grown.project, { 1: a, 2: b, 9: bare(9) }, 3, 9), {
      refusals: [/m1 has a later cluster file/],
      names: /^$/,
    })
  }
  const map = change(grown.project, { 1: A, 2: B, 9: bare(9) }, 3, 9).project.map.text
  const begun = {
    old: 'root@m3',
    successor: 'root@m9',
    host: '10.0.0.3',
    heir: '10.0.0.9',
    hadMonitor: true,
  }
  const changed = { ...A, map, shared: { ...A.shared, change: begun } }
  t.same(
    change(grown.project, { 1: changed, 2: B, 9: bare(9) }).refusals,
    [],
    'a colleague can finish a replacement',
  )
})

t.test('the servers join a new monitor, although another replacement comes between', async (t) => {
  const four = plan(grown.project, [...WHOLE, bare(4)]).project
  const D = { ...serving(4, four.map.text), shared: A.shared }
  const first = change(four, { 1: A, 2: B, 9: bare(9), 4: D }, 3, 9)
  const note = first.steps.find(({ name }) => name === 'note-change') as { args: readonly string[] }
  const noted = { ...A, shared: { ...A.shared, change: JSON.parse(note.args[0]!) } }
  const monitor = { ...bare(9), shared: C.shared }
  const { names } = change(first.project, { 1: noted, 2: B, 9: monitor, 10: bare(10) }, 4, 10)
  t.match(names, /note-change1 .* join-monitor1 join-monitor2 /)
})
