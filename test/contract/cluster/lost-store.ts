import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Test } from 'tap'
import type { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const POST = { method: 'POST' }
/** After such a pause, other nodes could have taken a node for dead. */
const PAUSE_MS = 600

/** The only node's store does not answer for a while: reads go on, writes are told, it comes back. */
export async function storeLostForAWhile(t: Test, cluster: TestCluster): Promise<void> {
  const a = `${cluster.url}/counter/lost-a`
  const b = `${cluster.url}/counter/lost-b`
  const c = `${cluster.url}/counter/lost-c`
  for (const url of [a, b, c]) t.equal((await fetch(url, POST)).status, 200)

  // The node may be renewing its lease.
  const db = new DatabaseSync(join(cluster.dir, 'aries.db'), { timeout: 30_000 })
  t.teardown(() => db.close())
  db.exec('BEGIN IMMEDIATE')
  const write = fetch(a, POST)
  const readyz = `http://127.0.0.1:${cluster.adminPort('n1')}/readyz`
  await until('the node says so', async () => (await fetch(readyz)).status === 503)
  t.match(await (await fetch(readyz)).text(), /the store does not answer/)
  // The host notices the outage by itself, perhaps later. A worker that writes before then waits for its commit, and serves no reads.
  t.equal((await fetch(c, POST)).status, 503)
  const refused = await fetch(b, POST)
  t.equal(refused.status, 503)
  t.ok(refused.headers.get('retry-after'))
  t.match(await refused.json(), { error: { code: 'ARIES_E_STORE' } })
  const read = await fetch(b)
  t.equal(read.status, 200)
  t.match(await read.json(), { value: 1 })
  process.kill(cluster.pid('n1'), 'SIGSTOP')
  await sleep(PAUSE_MS)
  process.kill(cluster.pid('n1'), 'SIGCONT')
  t.match(await (await fetch(b)).json(), { value: 1 }, 'also after a pause of the node')
  const sent = await write
  t.equal(sent.status, 503, 'it never got the lock, so it is not in doubt')
  t.match(await sent.json(), { error: { code: 'ARIES_E_STORE' } })

  db.exec('ROLLBACK')
  await until('it is ready again', async () => (await fetch(readyz)).status === 200)
  await until('writes go on', async () => (await fetch(b, POST)).status === 200)
  t.match(await (await fetch(b)).json(), { value: 2 }, 'the refused one was not applied')
  t.equal((await fetch(a)).status, 200)
}
