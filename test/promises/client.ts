/** The built client of the last release, as browsers keep it, talks to today's cluster. */
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import type { Test } from 'tap'
import { WebSocket } from 'ws'
import { PATIENT_GOSSIP, TestCluster } from '../helpers/cluster.ts'
import { until } from '../helpers/until.ts'
import type { Build } from './releases.ts'

const MESSAGES = 300

interface Client {
  send(message: string | Uint8Array): void
  close(): void
  readonly calls: { add(a: number, b: number): Promise<number>; fail(): Promise<void> }
}

async function talk(t: Test, file: string, url: string): Promise<void> {
  const { connect } = (await import(file)) as { connect(url: string, options: object): Client }
  const sockets: WebSocket[] = []
  const heard: unknown[] = []
  const ends: unknown[] = []
  const client = connect(url, {
    WebSocket: class extends WebSocket {
      constructor(address: string, protocols: string[]) {
        super(address, protocols)
        // Unlike a browser, `ws` throws errors that nobody hears.
        sockets.push(this.on('error', () => {}))
      }
    },
    onMessage(message: unknown) {
      if (heard.push(message) === MESSAGES / 3) sockets.at(-1)!.terminate()
    },
    onReset: () => ends.push('reset'),
    onClose: (code: number) => ends.push(code),
  })
  t.teardown(() => client.close())
  const sent = Array.from({ length: MESSAGES }, (_, i) => `größe ${i}`)
  for (const message of sent) client.send(message)
  await until('all is answered', () => heard.length >= MESSAGES)
  t.equal(await client.calls.add(1, 2), 3)
  t.ok(sockets.length > 1, 'it connects again when its connection breaks')
  t.same(
    heard,
    sent.map((message, i) => `${i + 1}: ${message}`),
    'nothing is lost or repeated',
  )
  await t.rejects(client.calls.fail(), { code: 'NOT_TODAY' })
  client.send(Uint8Array.of(0, 255))
  await until('the worker closes the session', () => ends.length > 0)
  t.same([heard.at(-1), ends], [Uint8Array.of(0, 255).buffer, [4001]])
}

export async function checkClient(t: Test, release: Build, today: Build): Promise<void> {
  const worker = fileURLToPath(new URL('fixtures/echo.ts', import.meta.url))
  const routes = [{ path: '/echo/:key', worker }]
  const config = { gossip: PATIENT_GOSSIP, front: { shards: 1 }, pool: { threads: 1 } }
  const cluster = await TestCluster.start({ checkout: today.folder, nodes: 1, routes, config })
  t.teardown(() => cluster.stop())
  const { built } = release.modules.find(({ name }) => name === 'aries/client')!
  await talk(t, join(release.folder, built), `${cluster.url.replace('http', 'ws')}/echo/a`)
  if (!t.passing()) t.comment(cluster.logs())
}
