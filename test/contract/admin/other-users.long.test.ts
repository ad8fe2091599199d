/** What the other users of a machine get from members without a key. */
import { execFile } from 'node:child_process'
import { appendFileSync } from 'node:fs'
import { promisify } from 'node:util'
import t from 'tap'
import type { ClusterInfo } from '../../helpers/admin.ts'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const NOBODY = 65_534
const skip = (process.platform !== 'linux' || process.getuid!() !== 0) && 'needs root on Linux'

/** The client changes its user after its start, because that user may not reach this Node. */
async function asNobody(code: string): Promise<string> {
  const program = `const net = require('node:net'); process.setuid(${NOBODY}); ${code}`
  return (await promisify(execFile)(process.execPath, ['-e', program], { env: {} })).stdout
}

function requestOf(line: string, headers = ''): string {
  const body = line.startsWith('POST') ? '{}' : ''
  return JSON.stringify(
    `${line} HTTP/1.1\r\nhost: 127.0.0.1\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n${headers}\r\n${body}`,
  )
}

/** The beginning of the response. */
function ask(port: number, line: string, headers = '', host = '127.0.0.1'): Promise<string> {
  return asNobody(`const socket = net.connect(${port}, '${host}')
    socket.write(${requestOf(line, headers)})
    socket.once('data', (data) => process.stdout.write(data, () => process.exit()))`)
}

t.test('other users get neither state nor changes, at any port', { skip }, async (t) => {
  const cluster = await TestCluster.start({ nodes: 1 })
  t.teardown(() => cluster.stop())
  const count = async () => (await fetch(`${cluster.url}/counter/a`, { method: 'POST' })).json()
  t.match(await count(), { value: 1 })
  await fetch(`${cluster.url}/hello`)
  const admin = cluster.adminPort('n1')
  const { processes } = (await cluster.get('/api/status')).find(({ id }) => id === 'n1')!
  const portOf = (role: string): number => processes.find((each) => each.role === role)!.port
  const refused = /^HTTP\/1.1 401/

  t.match(await ask(admin, 'GET /api/cluster'), /^HTTP\/1.1 200/)
  t.match(await ask(admin, 'GET /api/logs', '', '::ffff:127.0.0.1'), refused)
  t.match(await ask(admin, 'GET /api/workers/counter/a/state'), refused)
  t.match(await ask(admin, 'POST /api/workers/counter/a/delete'), refused)
  t.match(await ask(cluster.dataPort('n1'), 'GET /checkpoint/counter/a'), refused)
  t.match(await ask(portOf('host'), 'POST /counter/a', 'aries-worker: counter/a\r\n'), refused)
  t.match(await ask(portOf('pool'), 'GET /hello', 'aries-task: hello\r\n'), refused)
  const link = 'connection: upgrade\r\nupgrade: aries-link\r\n'
  for (const port of [cluster.dataPort('n1'), portOf('host'), portOf('pool')])
    t.match(await ask(port, 'GET /', link), refused, 'a link')

  // Linux lists a socket that was closed as root's. The node reads the requests when it goes on.
  process.kill(cluster.pid('n1'), 'SIGSTOP')
  await asNobody(`for (const end of ['destroy', 'resetAndDestroy']) {
    const socket = net.connect(${admin}, '127.0.0.1')
    socket.write(${requestOf('POST /api/nodes/n1/cordon')}, () => socket[end]())
  }`).finally(() => process.kill(cluster.pid('n1'), 'SIGCONT'))
  const own = await fetch(`${cluster.adminUrl('n1')}/api/workers/counter/a/state`)
  t.equal(own.status, 200, 'the user of the member reads the state')
  const { members } = (await (
    await fetch(`${cluster.adminUrl('n1')}/api/cluster`)
  ).json()) as ClusterInfo
  t.match(
    members.find(({ id }) => id === 'n1'),
    { cordoned: false },
  )
  t.match(await count(), { value: 2 })

  appendFileSync(cluster.configFile, 'admin: { loopback: true }\n')
  await until('one line lets all users in', async () => {
    const answer = await ask(portOf('host'), 'GET /counter/a', 'aries-worker: counter/a\r\n')
    return answer.startsWith('HTTP/1.1 200')
  })
  t.match(await ask(admin, 'GET /api/workers/counter/a/state'), /^HTTP\/1.1 200/)
})
