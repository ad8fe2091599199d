/** Connections to loopback addresses are plain, so this runs in a network of its own. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { canMakeMachines, inOwnNetwork, Machines, SWITCH_ADDRESS } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)

const TLS = join(import.meta.dirname, '../../front/fixtures/tls/shop')
const skip = !canMakeMachines() && 'needs network namespaces'

t.test('tries all keys at an admin port that has a certificate', { skip }, async (t) => {
  await Machines.start(0)
  const folder = t.testdir({
    'cluster.yaml': `cluster: keys\nepoch: 1\nfronts: [{ id: f1, host: ${SWITCH_ADDRESS}, gossip: 7100, admin: 7300 }]`,
  })
  const withKeys = (...names: string[]): { env: Record<string, string> } => {
    const file = join(folder, `${names.join('-')}.yaml`)
    const settings = {
      key: names.map((name) => `the ${name} key of this cluster`),
      admin: { tls: { cert: `${TLS}.pem`, key: `${TLS}.key` } },
      front: { shards: 1 },
      listeners: [{ http: '127.0.0.1:8080' }],
      routes: [{ path: '/*', respond: { status: 204 } }],
    }
    writeFileSync(file, JSON.stringify(settings))
    return { env: { ARIES_CONFIG: file } }
  }
  const front = startAries(['front'], withKeys('old'))
  t.teardown(async () => {
    front.kill('SIGTERM')
    await front.ended
  })
  await until('the front', () => front.stderr().includes('front is up'))
  t.match(await aries(['status'], withKeys('new', 'old')), { code: 0, stdout: /f1 +front/ })
  t.match(await aries(['status'], withKeys('new')), { code: 1, stderr: /has another cluster key/ })
})
