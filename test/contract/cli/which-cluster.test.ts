/** How a command finds its cluster and its key. */
import { writeFileSync } from 'node:fs'
import { createServer as createSecureServer } from 'node:https'
import { createServer } from 'node:net'
import t from 'tap'
import { tlsWithKey, tokenOf } from '../../helpers/admin.ts'
import { aries } from '../../helpers/aries.ts'
import { Operator } from '../../helpers/operator.ts'
import { listen, serve } from '../../helpers/servers.ts'
import { CLUSTER, stubAdmin } from './stub-admin.ts'

t.test('asks the cluster of the project, however invalid its other settings are', async (t) => {
  const [own, other] = [
    await stubAdmin(t, { 'GET /api/cluster': CLUSTER }),
    await stubAdmin(t, { 'GET /api/cluster': { ...CLUSTER, members: [] } }),
  ]
  const config = `store: postgres://aries:\${PASSWORD}@db/aries\nroutes: [ {\nmap: ./\${MAP:-m}.yaml\n`
  const map = `join: }\nfronts: [{ host: 127.0.0.1, admin: ${own.address.split(':')[1]} }]\nkey: \${ANY}\n`
  const folder = t.testdir({ config: { 'aries.yaml': config, 'm.yaml': map }, workers: {} })
  const nodes = (env = {}) => aries(['nodes', '--json'], { cwd: `${folder}/workers`, env })
  t.match(await nodes(), { code: 0, stdout: /"id": "n1"/ })
  t.match(await nodes({ ARIES_ADMIN: other.address }), { code: 0, stdout: /^\[\]/ })

  const refuses = async (why: RegExp, env = {}): Promise<void> => {
    const { code, stderr } = await nodes(env)
    t.match([code, stderr, stderr], [78, why, /`--admin host:port`/])
  }
  await refuses(/none\.yaml: there is no such file/, { MAP: 'none' })
  await refuses(/aries\.yaml: there is no such file/, { ARIES_CONFIG: `${folder}/aries.yaml` })
  for (const [file, text, why] of [
    ['m.yaml', `fronts: [{ host: '\${HOST}', admin: 1 }]`, /fronts\[0\]\.host: .* HOST is not set/],
    ['m.yaml', 'nodes: [{ host: 127.0.0.1 }]', /nodes\[0\]: needs a host and an admin port/],
    ['aries.yaml', 'map: {', /aries\.yaml:1:/],
  ] as const) {
    writeFileSync(`${folder}/config/${file}`, text)
    await refuses(why)
  }
})

t.test(
  'tries each key of the configuration, and stays with the one that is accepted',
  async (t) => {
    const keys = ['the key that was before', 'the key that is new now']
    const accepted: boolean[] = []
    const server = createSecureServer(tlsWithKey(keys[1]!), ({ headers }, response) => {
      accepted.push(headers['aries-auth'] === tokenOf(keys[1])['aries-auth'])
      response.writeHead(accepted.at(-1) ? 200 : 401).end(JSON.stringify(CLUSTER))
    })
    const { port } = await listen(t, server)
    const config = `store: \${NOT_SET}\nkey: ${JSON.stringify(keys)}\nroutes: 3\n`
    const cwd = t.testdir({ config: { 'aries.yaml': config } })
    await new Operator(`127.0.0.1:${port}`, { cwd }).reads('cordon', 'n1')
    t.strictSame(accepted, [false, true, true])
  },
)

t.test('a server on this machine that lacks the key gets no token', async (t) => {
  const tokens: unknown[] = []
  const { port } = await serve(t, ({ headers }, response) => {
    tokens.push(headers['aries-auth'])
    response.end(JSON.stringify(CLUSTER))
  })
  const env = { ARIES_CLUSTER_KEY: 'the key of another cluster' }
  await new Operator(`127.0.0.1:${port}`, { env }).reads('cordon', 'n1')
  t.strictSame(tokens, [undefined, undefined])
})

t.test('names an address where nothing answers, or another server does', async (t) => {
  const asked: string[] = []
  const server = createServer((socket) => {
    socket.once('data', (head) => asked.push(String(head).split(' HTTP')[0]!)).end('SSH-2.0\r\n')
  })
  const { port, kill } = await listen(t, server)
  const operator = new Operator(`127.0.0.1:${port}`)
  t.match(await operator.types('drain', 'n1'), {
    code: 1,
    stderr: /no front or node answers at 127\.0\.0\.1:\d+.*\n.*ARIES_E_ADMIN_UNREACHABLE/,
  })
  t.notMatch(asked.join(), 'POST', 'a change is not sent there')
  await kill()
  t.match(await operator.types('ps'), {
    code: 1,
    stderr: /nothing listens there\n.*: Start the cluster with `aries dev`.*\n$/,
  })
  t.match(await new Operator((await stubAdmin(t, {})).address).types('ps'), {
    code: 1,
    stderr: /is not the admin API of Aries \(status 404\)/,
  })
})
