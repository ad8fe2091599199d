/** Programs that are busy but healthy, for ten minutes with the default `responseTimeoutMs`. Beside them, one really hangs. */
import { spawnSync } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { get } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const BUSY_MS = 600_000
const PAUSE_MS = 100

if (spawnSync('gunicorn', ['--version']).error) {
  t.plan(0, 'needs `apt-get install gunicorn`')
  process.exit(0)
}
t.setTimeout(2 * BUSY_MS)

/** The query of a request says how many seconds it takes. */
const FILES = {
  'app.py': `import os, time, wsgiref.simple_server
def app(environ, start_response):
    time.sleep(float(environ['QUERY_STRING'] or 0))
    start_response('200 OK', [('Content-Length', '4')])
    return [b'done']
if __name__ == '__main__':
    wsgiref.simple_server.make_server('127.0.0.1', int(os.environ['PORT']), app).serve_forever()
`,
  'server.js': `import { createServer } from 'node:http'
createServer(({ url }, response) => {
  const ms = 1000 * (url.split('?')[1] ?? 0)
  if (process.argv[2] !== 'blocks') return setTimeout(() => response.end('done'), ms)
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms)
  response.end('done')
}).listen(process.env.PORT, '127.0.0.1')`,
}

const GUNICORN = 'gunicorn app:app --bind 127.0.0.1:$PORT --timeout 120'
/** `clients`: the seconds that the requests of each client take. `isOverloaded`: requests wait for longer than a front does. */
const BUSY: Record<string, { command: string; clients: number[]; isOverloaded?: true }> = {
  report: { command: GUNICORN, clients: [50, 0] },
  reports: { command: GUNICORN, clients: [50, 50, 50], isOverloaded: true },
  'short-queue': { command: 'python3 app.py', clients: [50, 50, 0, 0, 0, 0], isOverloaded: true },
  'blocking-report': { command: 'node server.js blocks', clients: [50] },
  'blocking-reports': {
    command: 'node server.js blocks',
    clients: [50, 50, 50, 0],
    isOverloaded: true,
  },
  polls: { command: 'node server.js', clients: [55, 55, 55] },
  'late-polls': { command: 'node server.js', clients: [300, 300], isOverloaded: true },
  'polls-in-threads': { command: `${GUNICORN} --threads 2`, clients: [55, 55] },
  database: { command: `${GUNICORN} --workers 2`, clients: [15, 15, 15, 15, 15, 15] },
  'database-in-threads': {
    command: `${GUNICORN} --threads 2`,
    clients: [25, 25, 25, 25, 25, 25, 25, 25],
    isOverloaded: true,
  },
}
const ALL = { ...BUSY, stuck: { command: `${GUNICORN} --threads 2` } }

const shop = await Shop.open(t)
shop.fleet.write(FILES)
shop.configure({
  routes: Object.keys(ALL).map((backend) => ({ path: `/${backend}`, backend })),
  backends: Object.fromEntries(
    Object.entries(ALL).map(([name, { command }]) => [name, { command, pin: 'n1' }]),
  ),
})
await shop.fleet.push()
await shop.settled(Object.keys(ALL).length)

const answers = new Map(Object.keys(BUSY).map((name) => [name, new Set<string>()]))
const over = new AbortController()
async function visit(name: string, seconds: number): Promise<void> {
  // The first request leaves an open connection, if the server keeps it.
  for (let query = 0.5; !over.signal.aborted; query = seconds) {
    const answer = await get(shop.web, `/${name}?${query}`).catch(() => 'no response')
    answers.get(name)!.add(answer)
    await sleep(PAUSE_MS)
  }
}
for (const [name, { clients }] of Object.entries(BUSY))
  for (const seconds of clients) void visit(name, seconds)
// The main thread of this server still accepts connections.
await sleep(10_000)
for (let i = 0; i < 2; i++) void fetch(`${shop.url}/stuck?9999`, { method: 'POST' }).catch(() => {})
await sleep(BUSY_MS - 10_000)
over.abort()

const restarts = new Map((await shop.copies()).map((copy) => [copy.command, copy.restarts]))
for (const [name, { isOverloaded }] of Object.entries(BUSY)) {
  t.equal(restarts.get(name), 0, `${name} keeps its copy`)
  const wrong = [...answers.get(name)!].filter((each) => each !== 'done')
  if (!isOverloaded) t.same(wrong, [], `${name} answers all requests`)
  else t.comment(`${name}: ${wrong.join(', ')}`)
}
t.equal(restarts.get('stuck'), 1, 'a server whose threads are all stuck is replaced')
