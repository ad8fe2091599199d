import t from 'tap'
import { GENERATED_MAP } from '../../src/config/project.ts'
import { type Facts, parseFacts } from '../../src/setup/facts.ts'
import { planOf } from '../../src/setup/plan.ts'
import { edited } from '../../src/setup/project.ts'
import type { Situation } from '../../src/setup/situation.ts'

const build = { version: '0.10.0', hash: 'b', time: '2027-02' }
const CONFIG =
  'listeners:\n  - { http: 127.0.0.1:8080 }\nroutes:\n  - { path: /*, command: npm start }\n'
const projectOf = (text: string, map = GENERATED_MAP) => ({
  config: { file: 'aries.yaml', text },
  map: { file: 'cluster.yaml', text: map },
})
const BARE = parseFacts(
  'system debian 12\narch amd64\nsystemd\nipv6\ndisk /usr 9000000\naddresses 10.0.0.1\nnow 100',
  100_500,
  101_000,
)
const EDITS = { destination: 'root@a', isNew: true, domains: ['shop.example'], hasIpv6: true }
const project = edited(projectOf(CONFIG), { ...EDITS, domains: [] })
const unitsOf = (running: typeof build) =>
  ['aries-front@f1', 'aries-node@n1'].map((name) => ({
    name,
    isActive: true,
    isEnabled: true,
    build: running,
  }))
const READY: Facts = {
  ...BARE,
  cluster: 'dev',
  installed: build,
  hasKey: true,
  hasData: true,
  hasRelease: true,
  acceptsPushes: true,
  map: project.map.text,
  units: unitsOf(build),
}

function plan(facts: Facts, more: Partial<Situation> = {}) {
  const machines = [{ destination: 'root@a', isNamed: true, addresses: ['203.0.113.5'], facts }]
  const { steps, ...rest } = planOf({
    project,
    machines,
    build,
    domains: [],
    dns: new Map(),
    mayGoBack: false,
    ...more,
  })
  return { ...rest, names: steps.map(({ name }) => name).join(' ') }
}

t.test('the steps follow from the state of the machine', async (t) => {
  const older = { ...build, hash: 'a', time: '2027-01' }
  t.equal(plan(BARE).names, 'mark install key configure cluster-file start')
  t.equal(
    plan({ ...BARE, cluster: 'dev', installed: build, hasKey: true }).names,
    'configure cluster-file start',
  )
  t.equal(plan(READY).names, '')
  t.equal(plan({ ...READY, map: 'an older one' }).names, '', 'pushes bring the cluster file')
  t.equal(plan({ ...READY, map: 'an older one', hasRelease: false }).names, 'cluster-file start')
  t.equal(plan({ ...READY, installed: older, units: unitsOf(older) }).names, 'install restart')
  t.equal(plan({ ...READY, units: unitsOf(older) }).names, 'restart')
})

t.test('a refusal says what is wrong, and leaves no step', async (t) => {
  const socket = (line: string): Facts => ({
    ...READY,
    sockets: parseFacts(`socket ${line}`, 0, 0).sockets,
  })
  const cases: [Facts, RegExp][] = [
    [{ ...BARE, system: 'ubuntu 22.04' }, /has ubuntu 22.04 on amd64/],
    [{ ...BARE, arch: 'armhf' }, /on armhf/],
    [{ ...BARE, hasSystemd: false }, /does not run systemd/],
    [{ ...BARE, disks: [{ folder: '/var', freeBytes: 2 ** 20 }] }, /\/var has 1 MiB free/],
    [
      { ...BARE, clockAheadMs: parseFacts('now 100', 700_000, 701_000).clockAheadMs },
      /600 s behind/,
    ],
    [
      socket('tcp 0100007F:0050 7 nginx.service nginx'),
      /nginx \(process 7\) has TCP port 80; .*--now nginx/,
    ],
    [socket('tcp 00000000:0050 7 ssh.service node'), /below ssh.service.*; stop it for good,/],
    [{ ...READY, installed: { ...build, version: '0.12.0' } }, /update the Aries on this computer/],
    [socket(`udp ${'0'.repeat(32)}:1BBD   `), /another program has UDP port 7101/],
    [{ ...READY, units: unitsOf({ ...build, version: '0.8.0' }) }, /one release at a time/],
    [{ ...READY, installed: { ...build, hash: 'c', time: '2027-03' } }, /--downgrade/],
  ]
  for (const [facts, words] of cases) {
    t.match(plan(facts), { refusals: [words], names: /^$/ }, `${words}`)
  }
  t.same(plan(socket('tcp 00000000:0050 7 aries-front@f1.service node')).refusals, [])
  t.same(plan(socket('tcp 0100000A:1C84 7 other.service other')).refusals, [], 'at another address')
  const byHand = projectOf(project.config.text, GENERATED_MAP.replaceAll('127.0.0.1', '10.0.0.1'))
  t.match(plan(BARE, { project: byHand }).refusals, [/set up by hand/])
})

t.test(
  'an untested system, little memory, a slightly wrong clock and other DNS records are warnings',
  async (t) => {
    const dns = new Map([
      ['a.example', ['203.0.113.5']],
      ['b.example', ['203.0.113.5', '2001:db8::1']],
    ])
    const domains = [...dns.keys(), 'c.example']
    t.match(
      plan({ ...BARE, arch: 'arm64', memoryBytes: 2 ** 29, clockAheadMs: 20_000 }, { dns, domains })
        .warnings,
      [
        /has not been run on debian 12 on arm64/,
        /512 MiB of memory/,
        /20 s ahead/,
        /^b.example points to 2001:db8::1;/,
        /^c.example has no address/,
      ],
    )
  },
)

const HTTPS = "{ http: '[::]:443', tls: { acme: { domains: [shop.example] } } }"
const REDIRECT =
  "{ path: /*, scheme: http, host: [shop.example, www.shop.example], redirect: 'https://shop.example/*' }"
const FILES: Record<string, [string, string]> = {
  'a redirect of one path': [
    'routes:\n  - { path: /login, scheme: http, redirect: /a }\n',
    `routes:\n  - ${REDIRECT}\n  - { path: /login, scheme: http, redirect: /a }\nlisteners:\n  - { http: '[::]:80' }\n  - ${HTTPS}\nssh: root@a\n`,
  ],
  'comments and spaces': [
    `# Shop\nlisteners:   # all\n- http:   \${LISTEN:-127.0.0.1:8080} # dev\n\nroutes:\n    # Mine\n    - path: /*\n      command: a  # b`,
    `# Shop\nlisteners:   # all\n- http:   '[::]:80' # dev\n- ${HTTPS}\n\nroutes:\n    - ${REDIRECT}\n    # Mine\n    - path: /*\n      command: a  # b\nssh: root@a\n`,
  ],
  'lists in brackets, and CRLF': [
    'listeners: [{http: 0.0.0.0:80}]\r\nroutes: []\r\n',
    `listeners: [{http: 0.0.0.0:80}, ${HTTPS}]\r\nroutes: [${REDIRECT}]\r\nssh: root@a\r\n`,
  ],
  'a listener for the machine itself, and other domains': [
    'listeners:\n  - { http: 127.0.0.1:9000, name: own }\n  - http: 0.0.0.0:443\n    tls:\n      acme:\n        domains:\n          - a.example\n',
    `listeners:\n  - { http: 127.0.0.1:9000, name: own }\n  - http: 0.0.0.0:443\n    tls:\n      acme:\n        domains:\n          - a.example\n          - shop.example\n  - { http: '[::]:80' }\nroutes:\n  - ${REDIRECT}\nssh: root@a\n`,
  ],
}
for (const [name, [before, after]] of Object.entries(FILES)) {
  t.test(`the lines of the user stay: ${name}`, async (t) => {
    const once = edited(projectOf(before), EDITS)
    t.equal(once.config.text, after)
    t.equal(once.map.text, GENERATED_MAP.replace(/.*n2.*\n/, '').replace('epoch: 1', 'epoch: 2'))
    t.same(edited(once, { ...EDITS, destination: undefined }), once)
  })
}

t.test('a name with www that the project serves is not sent to the one without', async (t) => {
  const both = edited(project, { ...EDITS, domains: ['shop.example', 'www.shop.example'] })
  t.match(both.config.text, /host: \[shop.example\].*\n.*host: \[www.shop.example\]/)
  const own = projectOf(CONFIG.replace('command', "host: '*.shop.example', command"))
  t.notMatch(edited(own, EDITS).config.text, 'www')
})

t.test('a backup is restored once, and never over a site', async (t) => {
  const backup = { cluster: 'dev', version: '0.9.0', arch: 'x64', takenAt: '2027-02-03T04:05:06Z' }
  const begun = { ...READY, restored: 'begun', units: [] }
  t.equal(plan(BARE, { backup }).names, 'mark install restore cluster-file start')
  t.equal(plan({ ...READY, hasRelease: false }, { backup }).names, 'restore start')
  t.equal(plan(begun, { backup }).names, 'restore start')
  t.equal(plan({ ...begun, restored: backup.takenAt }, { backup }).names, 'start')
  t.equal(plan({ ...READY, restored: backup.takenAt }, { backup }).names, '')
  t.match(plan(begun).refusals, [/with --restore again/])
  t.match(plan(READY, { backup }).refusals, [/data would be lost/])
  t.match(plan({ ...READY, restored: '2026' }, { backup }).refusals, [/data would be lost/])
  t.match(plan(BARE, { backup: { ...backup, cluster: 'blog' } }).refusals, [/cluster blog/])
  t.match(plan(BARE, { backup: { ...backup, version: '0.11.0' } }).refusals, [/update the Aries/])

  const machines = [{ destination: 'root@b', isNamed: false, addresses: [], facts: BARE }]
  t.equal(
    plan(BARE, { backup, machines }).project.config.text,
    project.config.text.replace('root@a', 'root@b'),
    'the project names the new machine',
  )
})
