/** Which waits for a `capacity` a latency target may shorten. */
import t from 'tap'
import { RouteTable } from '../../src/front/routes/routes.ts'
import { knownSlotsOf } from '../../src/front/routes/tickets.ts'
import { testConfig } from './stubs.ts'

const [A, B] = [1, 2].map((port) => ({ url: `http://127.0.0.1:${port}`, capacity: 4 }))
const PAGES = { path: '/pages', upstreams: [A], latencyTargetMs: 1_000 }

function knownAmong(...routes: object[]): string[] {
  const table = new RouteTable(testConfig({ routes }).routes)
  return Array.from(knownSlotsOf(table).keys(), ({ path }) => path)
}

t.test('slots are known only if one gate holds back all requests for them', async (t) => {
  const other = { ...PAGES, path: '/other' }
  t.same(knownAmong(PAGES, other), ['/pages', '/other'])
  t.same(knownAmong(PAGES, { path: '/other', upstreams: [B] }), ['/pages'])
  t.same(knownAmong(PAGES, { path: '/other', upstreams: [A] }), [], 'a route without a target')
  t.same(knownAmong(PAGES, { ...other, latencyTargetMs: 5_000 }), [])
  t.same(knownAmong(PAGES, { ...other, upstreams: [A, B] }), [])
  t.same(
    knownAmong({ ...PAGES, upstreams: [A, 'http://127.0.0.1:3'] }),
    [],
    'a server without a capacity',
  )
  t.same(
    knownAmong({
      ...PAGES,
      upstreams: [
        { ...A, weight: 2 },
        { ...B, weight: 1 },
      ],
    }),
    [],
  )
  t.same(knownAmong({ ...PAGES, sticky: { cookie: 'server' } }), [])
})
