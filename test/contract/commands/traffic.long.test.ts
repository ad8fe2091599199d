/** The clients of a command: nodes count them, and a push sends them away in batches. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { until } from '../../helpers/until.ts'
import { get, PATIENCE_MS } from '../releases/fleet.ts'
import { Shop } from './shop.ts'

const shop = await Shop.open(t)
const { fleet, web } = shop
shop.configure({ routes: [{ path: '/*', command: 'node server.js' }] })
shop.code('v1')
await fleet.push()
await shop.settled(2)
const sockets = Array.from({ length: 400 }, () => new WebSocket(`ws://127.0.0.1:${web}/`))
await Promise.all(sockets.map((socket) => once(socket, 'open')))

await t.test('nodes show the requests of their copies', async (t) => {
  const { answer } = await shop.beginWait('held')
  const inFlight = async (): Promise<number> => {
    const rows = (await fleet.aries('nodes', '--json')).stdout
    const members: { role: string; load: { requests: number } | null }[] = JSON.parse(rows)
    const loads = members.flatMap(({ role, load }) => (role === 'node' && load ? load : []))
    return loads.reduce((sum, { requests }) => sum + requests, 0)
  }
  await until('one is in flight', async () => (await inFlight()) === 1, PATIENCE_MS)
  writeFileSync(join(fleet.root, 'held'), '')
  t.equal(await answer, 'v1')
  const stop = shop.post()
  const hasRates = async (): Promise<boolean> => {
    const page = await get(shop.admins['f1']!, '/')
    return page.match(/>(?!0\.0)[\d.]+ requests\/s, \d+ connections?, cost/g)?.length === 2
  }
  await until('the page has a rate for each node', hasRates, PATIENCE_MS)
  await stop()
})

await t.test('the WebSockets of old copies close in batches', async (t) => {
  const closes = sockets.map(async (socket) => {
    const [{ code }] = await once(socket, 'close')
    return { code, atMs: performance.now() }
  })
  shop.code('v2')
  await fleet.push()
  const closed = await Promise.all(closes)
  t.same([...new Set(closed.map(({ code }) => code))], [1012])
  const batches = new Set(closed.map(({ atMs }) => Math.round(atMs / 100)))
  t.ok(batches.size >= 8, `in ${batches.size} tenths of a second`)
  await shop.settled(2)
})
