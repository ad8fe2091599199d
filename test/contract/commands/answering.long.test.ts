/** Copies that load slowly, hang, are busy, or crash at one request. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { isAlive } from '../../helpers/exit.ts'
import { until } from '../../helpers/until.ts'
import { get, PATIENCE_MS } from '../releases/fleet.ts'
import { type Copy, Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web } = shop
const RESPONSE_TIMEOUT_MS = 15_000
const BLOCK = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0'

const serverWith = (
  handler: string,
  listening = '',
): string => `import { createServer } from 'node:http'
import { appendFileSync, existsSync } from 'node:fs'
createServer((request, response) => { ${handler} }).listen(process.env.PORT, '127.0.0.1', () => { ${listening} })`

const WEB = `if (request.url === '/hang') { process.on('SIGTERM', () => {}); response.end(String(process.pid), () => setImmediate(() => ${BLOCK}))); return }
if (request.url === '/bug') throw new Error('a bug')
if (request.url === '/late-bug') { appendFileSync('${fleet.root}/events', 'bug\\n'); ${BLOCK}, 1000); throw new Error('a bug') }
if (request.url.startsWith('/item')) return void setTimeout(() => { if (request.url === '/item/bug') throw new Error('a bug'); response.end('item') }, 40)
decodeURIComponent(request.headers.cookie ?? '')
if (!request.url.startsWith('/slow')) return response.end(String(process.pid))
appendFileSync('${fleet.root}/events', 'slow\\n')
const timer = setInterval(() => existsSync('${fleet.root}/go') && response.end('done') && clearInterval(timer), 20)`

/** It serves one connection at a time. */
const SERIAL = `use IO::Socket::INET; $SIG{PIPE} = 'IGNORE';
my $server = IO::Socket::INET->new(LocalAddr => '127.0.0.1', LocalPort => $ENV{PORT}, Listen => $ARGV[0] // 128) or die $!;
while (my $client = $server->accept) {
  my $line = <$client> or next;
  while (<$client>) { last if /^\\r?$/ }
  sleep 11 if $line =~ /report/;
  print $client "HTTP/1.0 200 OK\\r\\n\\r\\n";
  if ($line =~ /download /) { for (1 .. 30) { print $client "."; sleep 1 } }
}`

const PROGRAMS = {
  'web.js': serverWith(WEB),
  'serial.pl': SERIAL,
  'chat.js': `import { createServer } from 'node:http'
import { Server } from '${import.meta.resolve('socket.io')}'
new Server(createServer().listen(process.env.PORT, '127.0.0.1'))`,
  'named.js': serverWith(
    `response.writeHead(request.headers.host !== 'shop.example' ? 400 : request.url === '/up' ? 401 : 404).end()`,
  ),
  'proxied.js': `import { createServer } from 'node:net'
createServer((socket) => socket.on('error', () => {}).once('data', (data) => {
  if (!String(data).startsWith('PROXY TCP4')) process.exit(1)
  socket.end('HTTP/1.0 200 OK\\r\\n\\r\\n')
})).listen(process.env.PORT, '127.0.0.1')`,
  'mute.js': `import { createServer } from 'node:net'
createServer({ allowHalfOpen: true }, (socket) => socket.on('error', () => {})).listen(process.env.PORT, '127.0.0.1')`,
}

function configure(backends: Record<string, object>): void {
  shop.configure({
    front: {
      shards: 1,
      shedLagMs: '1m',
      connectTimeoutMs: '1m',
      responseTimeoutMs: RESPONSE_TIMEOUT_MS,
    },
    routes: [
      ...Object.keys(backends).map((backend) => ({
        path: `/${backend}/*`,
        backend,
        ...(backend === 'named' && { host: 'shop.example' }),
      })),
      { path: '/*', command: ['node', 'web.js'] },
    ],
    backends: Object.fromEntries(
      Object.entries(backends).map(([name, own]) => [name, { pin: 'n1', ...own }]),
    ),
  })
}

const copiesOf = async (name: string): Promise<Copy[]> =>
  (await shop.copies()).filter(({ command }) => command === name)
const status = async (): Promise<string> => (await fleet.aries('status')).stdout

await t.test('programs of all kinds become ready', async (t) => {
  fleet.write(PROGRAMS)
  configure({
    chat: { command: 'node chat.js' },
    named: {
      command: 'node named.js',
      health: { path: '/up', expect: ['401'], host: 'shop.example' },
    },
    proxied: { command: 'node proxied.js', sendProxyProtocol: 'v1' },
    mute: { command: 'node mute.js', probes: false },
  })
  await fleet.push()
  t.same(
    (await shop.settled(6)).map(({ restarts }) => restarts),
    [0, 0, 0, 0, 0, 0],
  )
})

await t.test('a release that fails after it has opened its port is refused', async (t) => {
  const before = (await copiesOf('web')).map(({ pid }) => pid)
  configure({})
  fleet.write({
    'web.js': serverWith(WEB, `${BLOCK}, 1000); throw new Error('no module named billing')`),
  })
  await t.rejects(fleet.push(), /no module named billing/)
  t.ok(before.includes(Number(await get(web, '/'))))
  fleet.write(PROGRAMS)
})

await t.test(
  'a program with a handler only for the path of its route is asked there',
  async (t) => {
    fleet.write({
      '../events': '',
      'feed.js': serverWith(
        `if (!request.url.startsWith('/feed/')) return
appendFileSync('${fleet.root}/events', request.method + ' ' + request.url + '\\n'); response.end()`,
      ),
    })
    configure({ feed: { command: 'node feed.js' } })
    await fleet.push()
    t.equal(shop.events[0], 'OPTIONS /feed/.well-known/aries-ready')
  },
)

await t.test('readyPath is asked with the host of the route', async (t) => {
  fleet.write({
    'named.js': serverWith(
      `response.writeHead(request.headers.host === 'shop.example' ? 200 : 400).end()`,
    ),
  })
  configure({
    named: { command: 'node named.js', readyPath: '/up' },
    reports: { command: 'perl serial.pl' },
    downloads: { command: 'perl serial.pl 2' },
  })
  await fleet.push()
  t.equal((await shop.settled(5)).length, 5)
})

await t.test('a copy that hangs is avoided and replaced, and busy copies stay', async (t) => {
  const before = await shop.copies()
  const download = fetch(`${shop.url}/downloads/download`).then((response) => response.text())
  // The server works on these reports after their clients have left.
  const reports = [1, 2, 3].map(() =>
    fetch(`${shop.url}/reports/report`, { signal: AbortSignal.timeout(3_000) }).catch(
      () => undefined,
    ),
  )
  const hung = Number(await get(web, '/hang'))
  const stateOf = async (): Promise<unknown> =>
    (await copiesOf('web')).find(({ pid }) => pid === hung)?.state
  await until('the copy is silent', async () => (await stateOf()) === 'silent', PATIENCE_MS)
  t.match(await status(), /a copy of the command web is silent/)
  const pids = await Promise.all(Array.from({ length: 20 }, () => get(web, '/')))
  t.equal(new Set(pids).size, 1, 'the other copy gets all requests')
  await until('the copy is killed', () => !isAlive(hung), PATIENCE_MS)
  const [behind, downloaded] = await Promise.all([get(web, '/downloads/'), download])
  t.equal(downloaded, '.'.repeat(30))
  t.equal(behind, '', 'checks and probes have left room in a short queue')
  await Promise.all(reports)
  const after = await shop.settled(5)
  t.same(
    before.filter(({ pid }) => !after.some((copy) => copy.pid === pid)).map(({ pid }) => pid),
    [hung],
  )
  t.match(await status(), /a copy of the command web hung/)
  t.match((await fleet.aries('ps')).stdout, /the last copy hung/)
  const { node } = before.find(({ pid }) => pid === hung)!
  t.match(
    await get(shop.admins[node]!, '/metrics'),
    /^aries_node_copy_hangs_total\{command="web".*\} 1$/m,
  )
})

await t.test(
  'a request that crashes its copy spares the other copy and the other requests',
  async (t) => {
    const before = await copiesOf('web')
    fleet.write({ '../events': '' })
    const slow = Array.from({ length: 8 }, (_, i) => get(web, `/slow?${i}`))
    await until(
      'the copies have the requests',
      () => readFileSync(`${fleet.root}/events`, 'utf8').split('slow').length > 8,
      PATIENCE_MS,
    )
    t.equal((await fetch(`${shop.url}/bug`)).status, 502)
    fleet.write({ '../go': '' })
    t.same(await Promise.all(slow), Array(8).fill('done'))
    t.equal(before.filter(({ pid }) => isAlive(pid)).length, 1)
  },
)

await t.test('so does a request for a common URL whose cookie crashes its copy', async (t) => {
  await shop.settled(5)
  const before = await copiesOf('web')
  t.not(await get(web, '/'), '502')
  t.equal((await fetch(shop.url, { headers: { cookie: 'name=%' } })).status, 502)
  t.equal(before.filter(({ pid }) => isAlive(pid)).length, 1)
})

await t.test('requests that the copy has not read do not count as the cause', async (t) => {
  await shop.settled(5)
  const before = await copiesOf('web')
  const fatal = get(web, '/late-bug')
  await until('a copy has the request', () => shop.events.includes('bug'), PATIENCE_MS)
  const younger = await Promise.all(Array.from({ length: 20 }, (_, i) => get(web, `/?${i}`)))
  t.equal(await fatal, '502')
  t.notOk(younger.includes('502'))
  t.equal(before.filter(({ pid }) => isAlive(pid)).length, 1)
})

await t.test('a fatal request among many other URLs spares the other copy', async (t) => {
  await shop.settled(5)
  const before = await copiesOf('web')
  const fatal = get(web, '/item/bug')
  const younger = await Promise.all(Array.from({ length: 20 }, (_, i) => get(web, `/item/${i}`)))
  t.equal(await fatal, '502')
  t.same(younger, Array(20).fill('item'))
  t.equal(before.filter(({ pid }) => isAlive(pid)).length, 1)
})

await t.test(
  'a fatal request is not sent again, and repeated crashes give a warning',
  async (t) => {
    const restarts = async (): Promise<number> =>
      (await shop.settled(5)).reduce((sum, copy) => sum + copy.restarts, 0)
    const before = await restarts()
    for (let i = 1; i <= 3; i++) {
      t.equal((await fetch(`${shop.url}/bug`)).status, 502)
      await until('the copy is back', async () => (await restarts()) >= before + i, PATIENCE_MS)
    }
    t.equal(await restarts(), before + 3)
    t.match(await status(), /the command web keeps crashing/)
  },
)

await t.test('accepted code starts if readyPath works only with the address', async (t) => {
  const isBroken = `request.headers.host === 'shop.example' && existsSync('${fleet.root}/broken')`
  fleet.write({ 'named.js': serverWith(`response.writeHead(${isBroken} ? 503 : 200).end()`) })
  configure({ named: { command: 'node named.js', readyPath: '/up' } })
  await fleet.push('--yes')
  await shop.settled(3)
  fleet.write({ '../broken': '' })
  process.kill(-(await copiesOf('named'))[0]!.pid, 'SIGKILL')
  await until('the copy has ended', async () => (await copiesOf('named'))[0]!.restarts > 0)
  await shop.settled(3)
  t.match(await copiesOf('named'), [{ restarts: 1 }])
})
