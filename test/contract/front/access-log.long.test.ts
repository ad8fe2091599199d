import { once } from 'node:events'
import { existsSync, mkdirSync, readFileSync, renameSync, statSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { dial } from '../../helpers/raw-socket.ts'
import { serve } from '../../helpers/servers.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { until } from '../../helpers/until.ts'
import { post } from './forwarding.ts'

const linesOf = (file: string): string[] =>
  existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []

async function start(t: Teardown, accessLog: Record<string, unknown>) {
  const origin = await serve(t, (req, res) => {
    res.statusCode = req.url!.includes('broken') ? 500 : 200
    req.resume().on('end', () => res.end('12345'))
  })
  const config = (accessLog?: object) => ({
    routes: [{ path: '/legacy/*', upstreams: [origin.url] }],
    accessLog,
  })
  const front = await sharedFront(config(accessLog))
  return { front, origin, config }
}

t.test('a line of JSON for each exchange, in its order, without the query', async (t) => {
  const file = join(t.testdir(), 'access.log')
  const { front, origin } = await start(t, { file })
  const headers = { host: 'shop.example', 'user-agent': 'curl' }
  const options = { method: 'POST', body: 'abc', headers } as const
  await front.ask('/legacy/a?token=secret', options)
  await front.ask('/nowhere')
  const bad = await dial(t, front.port)
  bad.write('NONSENSE\r\n\r\n')
  await bad.answer()
  await until('three lines', () => linesOf(file).length === 3)
  const [first, second, third] = linesOf(file).map((line) => JSON.parse(line))
  t.hasStrict(first, {
    front: 'f1',
    shard: 0,
    remote: '127.0.0.1',
    method: 'POST',
    host: 'shop.example',
    path: '/legacy/a',
    userAgent: 'curl',
    status: 200,
    bytesIn: 3,
    bytesOut: 5,
    target: origin.url,
    http: '1.1',
    attempts: 1,
  })
  t.ok(Date.parse(first.time) > 0 && first.ms > 0)
  t.hasStrict(second, { path: '/nowhere', status: 404, attempts: 0, error: 'ARIES_E_NO_ROUTE' })
  t.hasStrict(third, { method: '', status: 400, error: 'ARIES_E_BAD_REQUEST' })
  t.equal(third.why, 'bad method')
  t.notMatch(readFileSync(file, 'utf8'), /secret/)
})

t.test('writes the common format, with the query if configured', async (t) => {
  const file = join(t.testdir(), 'access.log')
  const { front } = await start(t, { file, format: 'common', query: true })
  await front.ask('/legacy/a?b=c')
  await until('a line', () => linesOf(file).length === 1)
  const time = String.raw`\[\d\d/[A-Z][a-z]{2}/\d{4}:\d\d:\d\d:\d\d \+0000\]`
  t.match(
    linesOf(file)[0],
    new RegExp(String.raw`^127\.0\.0\.1 - - ${time} "GET /legacy/a\?b=c HTTP/1\.1" 200 5$`),
  )
})

t.test('a line has the time at which its request arrived', async (t) => {
  const file = join(t.testdir(), 'access.log')
  const { front, origin } = await start(t, { file, format: 'common' })
  const client = await dial(t, front.port)
  client.write(post('/legacy/a', 'Content-Length: 1'))
  await once(origin.server, 'request')
  const arrivedMs = Date.now()
  await until('a later second', () => Date.now() > arrivedMs + 1_500)
  client.write('x')
  await until('a line', () => linesOf(file).length === 1)
  const [, day, time] = /\[(\S+?):(\S+) /.exec(linesOf(file)[0]!)!
  t.ok(Date.parse(`${day} ${time} UTC`) <= arrivedMs + 100)
})

t.test('writes the combined format like nginx', async (t) => {
  const file = join(t.testdir(), 'access.log')
  const { front } = await start(t, { file, format: 'combined' })
  const headers = { referer: 'http://a.example/b?token=secret', 'user-agent': 'a "b"' }
  await front.ask('/legacy/a?b=c', { headers })
  await front.ask('/legacy/a')
  await until('two lines', () => linesOf(file).length === 2)
  const [first, second] = linesOf(file)
  t.match(first, /"GET \/legacy\/a HTTP\/1\.1" 200 5 "http:\/\/a\.example\/b" "a \\"b\\""$/)
  t.match(second, / 200 5 "-" "-"$/)
})

t.test('logs a sample of successful requests and all failed ones', async (t) => {
  const file = join(t.testdir(), 'access.log')
  const { front } = await start(t, { file, sample: 0 })
  for (let i = 0; i < 5; i++) await front.ask('/legacy/a')
  await front.ask('/legacy/broken')
  await until('a line', () => linesOf(file).length > 0)
  t.strictSame(
    linesOf(file).map((line) => JSON.parse(line).status),
    [500],
  )
})

t.test('writes again after its folder was deleted and restored', async (t) => {
  const logs = join(t.testdir({ logs: {} }), 'logs')
  const file = join(logs, 'access.log')
  const { front } = await start(t, { file })
  await front.ask('/legacy/before')
  await until('a line', () => linesOf(file).length === 1)
  renameSync(logs, `${logs}.old`)
  await until('a warning', () => /ENOENT.*cannot be opened again/.test(front.log))
  mkdirSync(logs)
  await until(
    'a line in the new file',
    async () => (await front.ask('/legacy/a')) && linesOf(file).length > 0,
  )
  t.notMatch(linesOf(file)[0], 'before')
})

t.test('creates a moved log file again, and can be started and stopped by a reload', async (t) => {
  const dir = t.testdir()
  const [file, moved, other] = ['access.log', 'access.log.1', 'other.log'].map((name) =>
    join(dir, name),
  ) as [string, string, string]
  const { front, config } = await start(t, { file })
  const ask = (path: string) => front.ask(`/legacy/${path}`)
  await ask('before')
  await until('a line', () => linesOf(file).length === 1)
  renameSync(file, moved)
  await until(
    'a line in the new file',
    async () => (await ask('after')) && linesOf(file).length > 0,
  )
  t.match(linesOf(file)[0], /after/)
  t.match(linesOf(moved)[0], /before/)
  for (const each of [file, moved])
    t.equal(statSync(each).mode & 0o007, 0, 'other users cannot read it')

  await front.reload(config({ file: other }))
  await ask('elsewhere')
  await until('a line in the other file', () => linesOf(other).length === 1)
  await front.reload(config(undefined))
  await ask('nowhere')
  await t.rejects(
    front.reload(config({ file: join(dir, 'no-folder', 'a.log') })),
    /accessLog\.file cannot be written: ENOENT.*ARIES_E_CONFIG/,
  )
  await front.stop()
  t.equal(linesOf(other).length, 1)
  t.notMatch(linesOf(file).join(), /elsewhere|nowhere/)
})
