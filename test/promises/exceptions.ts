/** All that the checks of the promises excuse. A difference that is not found fails, too, as does a patch that matches nothing. */

interface Difference {
  readonly why: string
  /** By check, as a failure names them: the lines of an old test, or the names that are gone. */
  readonly where: Readonly<Record<string, readonly (string | number)[]>>
}

const defaults = (...settings: string[]): Difference['where'] => ({
  names: settings.map((setting) => `setting aries.${setting.replace('=', ' defaults to ')}`),
})

export const DIFFERENCES: readonly Difference[] = [
  {
    why: 'A lost first packet or a far server failed, though no other upstream could take the request.',
    where: defaults('front.connectTimeoutMs=1000'),
  },
  {
    why: 'An upstream that served again stayed out, and the others were overloaded.',
    where: defaults(
      'balance.slowStartMs=10000',
      'outliers.ejectionMs=30000',
      'health.intervalMs=1000',
    ),
  },
  {
    why: '0.3.0 was released with other defaults, which its table for upgrades names.',
    where: defaults(
      'routes[].retry.statuses=[502,503,504]',
      'routes[].sticky.loadFactor=1.5',
      'health.kind="http"',
      'health.path="/"',
      'health.expect=["100-499"]',
      'host.memoryMb=2048',
    ),
  },
  {
    why: '0.2.0 was released with other defaults, which its table for upgrades names.',
    where: defaults(
      'front.requestId=false',
      'front.drainTimeoutMs=3000',
      'outliers.ejectedMax=0.1',
      'pool.bodyBytesMax=10485760',
    ),
  },
  {
    why: 'A change that the store had certainly refused got 502, outcome unknown. It gets 503.',
    where: {
      '0.3.0 test/e2e/store-trouble.long.test.ts': ['lost-store.ts:30', 'lost-store.ts:31'],
    },
  },
  {
    why: 'An outage of the store closed all workers, and the spare host took over. Their host stays.',
    where: {
      '0.5.0 test/contract/cluster/store-trouble.long.test.ts': [110],
      '0.3.0 test/e2e/store-trouble.long.test.ts': [89],
    },
  },
  {
    why: 'HTTP/2: one stream too many ended all requests of its connection. Only that stream is refused.',
    where: {
      '0.4.0 test/contract/front/http2/attacks.long.test.ts': [69],
    },
  },
  {
    why: "HTTP/2: windows grew by SETTINGS, with which Java's uploads hung. They grow by WINDOW_UPDATE.",
    where: { '0.4.0 test/contract/front/http2/exchange.long.test.ts': [181] },
  },
  {
    why: 'HTTP/2: a request went on without an invalid header, such as its condition. It gets 400, as in HTTP/1.1.',
    where: { '0.4.0 test/contract/front/http2/strict.test.ts': [87] },
  },
  {
    why: '`ps --all` called a node gone that had only been restarted.',
    where: { '0.2.0 test/cli/stored-workers.test.ts': [39] },
  },
  {
    why: '0.3.0 accepts what 0.2.0 refused: 24 KB of data at a WebSocket, `PRAGMA foreign_keys = ON`, large integers.',
    where: {
      '0.2.0 test/host/clients.test.ts': [168],
      '0.2.0 test/host/sql/statements.test.ts': [152, 175],
    },
  },
  {
    why: '0.2.0 was released with other words for people. Codes and JSON are the same.',
    where: {
      '0.1.0 test/cli/dev.test.ts': [74, 107],
      '0.1.0 test/cli/maintenance.test.ts': [9, 84, 117],
      '0.1.0 test/cli/run.test.ts': [22],
      '0.1.0 test/e2e/deploy-stops.test.ts': [49, 163, 176],
      // The second follows: the test has not put its route back.
      '0.1.0 test/e2e/deploy.test.ts': [66, 'waited 60000 ms in vain: /tally/a answers'],
      '0.1.0 test/e2e/isolation.test.ts': [90],
      '0.1.0 test/e2e/operator.test.ts': ['checkpoint.ts:56', 'checkpoint.ts:78'],
      '0.1.0 test/e2e/jobs.test.ts': [21, 29, 46, 49, 56, 75, 76, 164],
      '0.1.0 test/e2e/join-seed.test.ts': [35],
      '0.1.0 test/cli/workers.test.ts': [51, 69, 89, 107],
      '0.1.0 test/testing/test-workers.test.ts': [103],
    },
  },
  {
    why: 'Clients read the texts of errors, with paths and code. They get a request ID, and the log gets the text.',
    where: { '0.1.0 test/e2e/authors.test.ts': [50, 55], '0.1.0 test/e2e/demo.test.ts': [51] },
  },
  {
    why: 'A command could change another cluster than was meant. It first asks for the name.',
    where: {
      '0.1.0 test/cli/workers.test.ts': [61],
      '0.1.0 test/cli/maintenance.test.ts': [46, 63],
    },
  },
  {
    why: '0.2.0 restarts the only node of a cluster, which then loads the files on its disk. 0.1.0 refused.',
    where: { '0.1.0 test/cli/dev-deploy.test.ts': [45, 46, 47] },
  },
  {
    why: '0.3.0 runs the front of `aries dev` in the process of the command. These lines count processes.',
    where: {
      '0.2.0 test/cli/dev.long.test.ts': [57, 139],
      '0.1.0 test/cli/dev.test.ts': [57, 136],
    },
  },
  {
    why: 'A drain reset event streams and WebSockets of upstreams, which left clients behind NAT waiting. 0.5.0 ends them in order.',
    where: { '0.4.0 test/contract/front/address-moves.sockets.long.test.ts': [154, 155, 159] },
  },
  {
    why: '0.2.0 starts the upstreams of the demo only if `dev.upstreams` lists them.',
    where: { '0.1.0 test/cli/dev.test.ts': [49, 60, 120, 123, 126] },
  },
  {
    why: 'The case was skipped without a reason where openssl is missing. It is skipped there with the reason.',
    where: { '0.8.0 assertions': ['test/contract/front/address-networks.long.test.ts:151'] },
  },
]

/** A text in the tests of the releases, and what replaces it. */
export type Patch = readonly [before: string, now: string]

/**
 * Wording for people that 0.5.0 has changed, as old tests quote it. They run with the new wording, so the rest of each
 * assertion still counts.
 */
const REWORDED: readonly Patch[] = [
  [', map epoch ', ', epoch '],
  ['\nNOTES\n', '\nWARNINGS\n'],
  ['\\nNOTES\\n', '\\nWARNINGS\\n'],
  ['+answer 403', '+respond 403'],
  ['published holes', 'published vulnerabilities'],
  ['/Virtual addresses', '/Virtual IPs'],
  ['the map allows no more', 'the cluster file allows no more'],
  ['the maps are the same', 'the cluster files are the same'],
  ['different map with', 'different cluster file with'],
  ['another map under', 'another cluster file under'],
  ['the map has one front', 'the cluster file has one front'],
  ['is not a node of the map', 'is not a node of the cluster file'],
  ['the map binds', 'the cluster file binds'],
  ['needs a node in the map', 'needs a node in the cluster file'],
  ['its entry in the map', 'its entry in the cluster file'],
]

/** Waits and set-up steps without which old tests have races. Today's forms of these tests do the same. */
const RACE_FIXES: readonly Patch[] = [
  // Since 0.5.0, a worker that has moved stays for a minute.
  ["(await has('n1')) >= FAIR * 0.6)", "(await has('n1')) >= FAIR * 0.6, 120_000)"],
  ["(await has('n1')) <= FAIR / 3)", "(await has('n1')) <= FAIR / 3, 120_000)"],
  // Twenty tasks are too few to tell the share of a node.
  ["'tasks are answered', () => total() >= 20)", "'tasks are answered', () => total() >= 60)"],
  // In the case of `full-heap` with three nodes, the balancer could move sleepers before their node releases them.
  [
    '1_500 },\n      },\n      placement: { rebalanceIntervalMs: 200 }',
    '1_500 },\n      },\n      placement: { rebalanceIntervalMs: nodes === 3 ? 3_600_000 : 200 }',
  ],
  // A node learns by gossip how many workers the other nodes have.
  [
    "await t.rejects(detail('solo/s6'), /no node takes it now \\(n1: has 2 of at most 2; n2/)",
    "await until('gossip has told a node', async () => /no node takes it now \\(n1: has 2 of at most 2; n2/.test(await detail('solo/s6').then(JSON.stringify, String)))",
  ],
  // On a busy machine, one node may look cheaper for all workers. The test needs workers on both nodes.
  [
    `for (let key = 0; key < KEYS; key++) await ask(\`/tally/k\${key}\`)`,
    "for (let key = 0; key < KEYS; key++) { await ask('/tally/k' + key); await cluster.post('/api/workers/tally/k' + key + '/move', { to: 'n' + (1 + (key % 2)) }) }",
  ],
  // A host collects the garbage of 5,000 openings only when it has been idle for a while.
  [
    'const bytes = ((await memory()) - before) / COUNT',
    `let bytes = Infinity
    await (await import('../../helpers/until.ts')).until('the host has freed its garbage', async () => {
      const metrics = await (await fetch(app.cluster.adminUrl('n1') + '/metrics')).text()
      bytes = (/^aries_node_memory_bytes{process="host".*} (\\d+)$/m.exec(metrics)[1] - before) / COUNT
      return bytes < 25_000
    })`,
  ],
]

/** Helpers before 0.5.0 do not pass this variable on, so each of their members would warm up for seconds. */
const NO_WARM_UP: Patch = [
  'return { PATH, HOME, ...env }',
  "return { PATH, HOME, ARIES_WARM_UP: process.env['ARIES_WARM_UP'], ...env }",
]

/** In 0.7.0, a new page met only the old code. Now the front waits for the trial of the code. */
const CODE_FIRST: Patch = [
  "'--trial', '10m')\n  await until('f1 has it'",
  "'--trial', '16s')\n  await until('f1 has it'",
]

/** The test of upgrades installs copies of the build. Today's build is where the link to the command leads. */
const TODAYS_BUILD: Patch = [
  'cpSync(join(ROOT, path), own(path),',
  "cpSync(join(realpathSync(join(ROOT, 'src/cli/bin.js')), '../../..', path), own(path),",
]

/** The test of PostgreSQL's set-up reads an older script from git. The copy of a release has no history, but this checkout has. */
const TODAYS_HISTORY: Patch = [
  "set-up.sh'],\n  { cwd: import.meta.dirname,",
  `set-up.sh'],\n  { cwd: ${JSON.stringify(import.meta.dirname)},`,
]

export const PATCHES: readonly Patch[] = [
  ...REWORDED,
  ...RACE_FIXES,
  NO_WARM_UP,
  CODE_FIRST,
  TODAYS_BUILD,
  TODAYS_HISTORY,
]
