import t from 'tap'
import { seededRandom } from '../../src/base/world.ts'
import { balanceSchema } from '../../src/config/schema/balance.ts'
import { Balancing } from '../../src/front/balance/balancing.ts'
import { Board } from '../../src/front/balance/board.ts'
import { Nodes } from '../../src/front/balance/nodes.ts'
import { Meters } from '../../src/front/metrics/meters.ts'
import { emptyStats } from '../../src/front/metrics/metrics.ts'
import type { ClientRequest } from '../../src/front/plan/client-request.ts'
import type { UpstreamItem } from '../../src/front/upstreams/addresses.ts'
import { balancedRequest, NO_TARGET, TUNNELS_FULL } from '../../src/placement/request-chooser.ts'
import type { StickyConfig } from '../../src/route/options/sticky.ts'
import { compileStickiness } from '../../src/route/options/sticky.ts'
import { clientNetwork, compileRequestKey } from '../../src/route/request-key.ts'
import type { Affinity } from '../../src/route/step.ts'
import { Fields } from '../../src/wire/http1/fields.ts'
import { log, requestHead } from './stubs.ts'

const addressOf = (name: string) => ({
  url: `http://${name}:1`,
  host: '192.0.2.1',
  port: 1,
  scheme: 'http' as const,
})

/** The slot that `sticky` binds the request to. */
function boundTo(
  sticky: Affinity,
  head: ClientRequest,
  nowMs = 0,
  tried?: ReadonlySet<number>,
): number {
  const key = sticky.keyOf(head)
  const tunnel = head.upgrade !== undefined
  return (key === undefined ? key : sticky.choose(key, nowMs, tried, tunnel)) ?? NO_TARGET
}

/** What `sticky` makes of the header lines of a response from `slot`. */
function boundBy(sticky: Affinity, head: ClientRequest, slot: number, lines = ''): Fields {
  const fields = new Fields(`${lines}\r\n`, 0)
  sticky.bind?.(fields, slot, sticky.keyOf(head), head)
  return fields
}

/** A group of one-letter upstreams, and how to ask it. */
function groupOf(
  items: Record<string, Partial<UpstreamItem>>,
  options: { panicBelow?: number } = {},
) {
  const random = seededRandom(5)
  const board = new Board()
  const none = (): void => {}
  const deps = {
    log,
    random,
    board,
    nodes: new Nodes({ board, random }),
    stats: emptyStats(),
    meters: new Meters(),
  }
  const balancing = new Balancing(
    { ...deps, onPoolFailed: none, onUpstreamFailed: none },
    balanceSchema.parse(options),
  )
  const names = Object.keys(items)
  const { upstreams } = balancing
  upstreams.set(names.map(addressOf))
  const group = balancing.openGroup({
    items: names.map((name) => ({
      upstreams: [addressOf(name)],
      weight: undefined,
      priority: 0,
      drain: false,
      ...items[name],
    })),
    forwarder: 'aries',
  })
  const nameOf = (slot: number): string => upstreams.bySlot(slot)?.id.at(7) ?? String(slot)
  return {
    group,
    upstreams,
    chooser: balancing.upstreamBalance.chooser,
    nameOf,
    health: (name: string, healthy: boolean) =>
      upstreams.setHealth(addressOf(name).url, healthy ? 'healthy' : 'unhealthy'),
    /** Of `count` requests, how many went where. */
    shares: (count: number) => {
      const shares: Record<string, number> = {}
      for (let i = 0; i < count; i++) {
        const name = nameOf(group.choose(balancedRequest(group.history), i))
        shares[name] = (shares[name] ?? 0) + 1
      }
      return shares
    },
  }
}

t.test('distributes by weight, and the share of an unhealthy upstream to the others', async (t) => {
  const { shares, health } = groupOf({ a: { weight: 90 }, b: { weight: 10 }, c: { weight: 0 } })
  const { a = 0, b = 0, c } = shares(2_000)
  t.ok(a > 1_700 && b > 130 && c === undefined, `${a} ${b} ${c}`)
  health('a', false)
  t.same(shares(50), { b: 50 })
  health('b', false)
  t.same(Object.keys(shares(50)).sort(), ['a', 'b'], 'all are ill: any may do')
})

t.test('the backup gets the excess when too few upstreams are healthy', async (t) => {
  const names = ['a', 'b', 'c', 'd', 'e']
  const { shares, health } = groupOf({
    ...Object.fromEntries(names.map((name) => [name, {}])),
    z: { priority: 1 },
  })
  t.equal(shares(200)['z'], undefined)
  health('a', false)
  t.equal(shares(200)['z'], undefined, '80% are enough')
  for (const name of ['b', 'c']) health(name, false)
  const { z = 0 } = shares(2_000)
  t.ok(z > 700 && z < 1_050, `40% bear 56%, ${z} of 2000 went to the backup`)
  for (const name of ['d', 'e']) health(name, false)
  t.same(shares(50), { z: 50 })
  health('d', true)
  t.ok(shares(200)['d']! > 20)
})

t.test('a backup of entries with weights', async (t) => {
  const { shares, health } = groupOf({
    a: { weight: 90 },
    b: { weight: 10 },
    y: { weight: 50, priority: 1 },
    z: { weight: 50, priority: 1 },
  })
  const { a = 0, b = 0, ...none } = shares(1_000)
  t.ok(a > 850 && b > 50, `${a} ${b}`)
  t.same(none, {})
  health('a', false)
  const half = shares(2_000)
  t.ok(half['b']! > 1_300 && half['b']! < 1_500, `50% bear 70%, ${half['b']} of 2000`)
  health('b', false)
  const { y = 0, z = 0 } = shares(1_000)
  t.ok(y + z === 1_000 && y > 400 && z > 400, `${y} ${z}`)
})

t.test('an upstream with all its tunnels in use is skipped, without a backup', async (t) => {
  const { group, chooser, upstreams, nameOf } = groupOf({
    a: { weight: 1 },
    b: { weight: 1 },
    z: { priority: 1 },
  })
  const slotOf = (name: string) => upstreams.of(`http://${name}:1`)[0]!.slot
  const tunnel = (name: string): void => {
    chooser.setMax(slotOf(name), { tunnelsMax: 1 })
    chooser.sent(slotOf(name), balancedRequest(group.history), 0)
    chooser.tunnelBegan(slotOf(name))
  }
  const ask = () =>
    new Set(
      Array.from({ length: 20 }, () =>
        group.choose({ ...balancedRequest(group.history), tunnel: true }, 0),
      ),
    )
  tunnel('a')
  t.same(Array.from(ask(), nameOf), ['b'])
  const sticky = compileStickiness({ by: 'path', loadFactor: 100 }, group)
  const head = requestHead('/', ['Connection: Upgrade', 'Upgrade: websocket'])
  tunnel('b')
  t.same(ask(), new Set([TUNNELS_FULL]))
  t.equal(boundTo(sticky, head), TUNNELS_FULL)
  t.ok(boundTo(sticky, requestHead('/')) >= 0, 'requests go on')
  chooser.tunnelEnded(slotOf('a'))
  t.same(Array.from(ask(), nameOf), ['a'])
})

t.test('uses all upstreams when too few are healthy', async (t) => {
  const items = { a: {}, b: {}, c: {} }
  for (const [panicBelow, asked] of [
    [0.5, ['a', 'b', 'c']],
    [0, ['c']],
  ] as const) {
    const { shares, health } = groupOf(items, { panicBelow })
    health('a', false)
    t.notOk('a' in shares(100), 'two of three are enough')
    health('b', false)
    t.same(Object.keys(shares(100)).sort(), asked)
  }
})

const COOKIE: StickyConfig = {
  cookie: 'srv',
  path: '/',
  sameSite: 'lax',
  secure: 'auto',
  httpOnly: true,
}

t.test('by cookie: a client stays, moves on failure, and may stay during a drain', async (t) => {
  const { group, upstreams, health } = groupOf({ a: {}, b: {} })
  const sticky = compileStickiness(COOKIE, group)
  const { slot } = upstreams.of('http://a:1')[0]!
  const line = boundBy(sticky, requestHead('/'), slot).get('set-cookie')
  const match = /^srv=([\w-]{16}); Path=\/; HttpOnly; SameSite=Lax$/.exec(line ?? '')
  t.ok(match)
  t.notMatch(line ?? '', /http|:1/)
  const cache = boundBy(sticky, requestHead('/'), slot).get('cache-control')
  t.equal(cache, 'no-cache="Set-Cookie"', 'a cache must not give it to other clients')
  const bound = requestHead('/', [`Cookie: other=1; srv=${match![1]}; srv2=x`])
  t.equal(boundTo(sticky, bound), slot)
  t.equal(boundBy(sticky, bound, slot).get('set-cookie'), undefined, 'it has the cookie')
  t.equal(boundTo(sticky, bound, 0, new Set([slot])), NO_TARGET, 'it failed')
  t.equal(boundTo(sticky, requestHead('/', ['Cookie: srv=forged'])), NO_TARGET)
  health('a', false)
  t.equal(boundTo(sticky, bound), NO_TARGET)
  t.match(boundBy(sticky, bound, upstreams.of('http://b:1')[0]!.slot).get('set-cookie'), /^srv=/)
  health('a', true)
  upstreams.setDrain('http://a:1', 1_000)
  const now = performance.now()
  t.equal(boundTo(sticky, bound, now), slot)
  t.equal(boundTo(sticky, bound, now + 2_000), NO_TARGET)
  const secret = compileStickiness({ ...COOKIE, secret: 'x'.repeat(16), secure: 'always' }, group)
  const other = boundBy(secret, requestHead('/'), slot).get('set-cookie')
  t.match(other ?? '', /; Secure/)
  t.notMatch(other ?? '', match![1]!)
})

t.test('by cookie: routes can share a cookie, and ignore outdated values', async (t) => {
  const shop = groupOf({ a: {}, b: {} })
  const blog = groupOf({ c: {}, d: {} })
  const [ofShop, ofBlog] = [shop, blog].map(({ group }) => compileStickiness(COOKIE, group))
  const a = shop.upstreams.of('http://a:1')[0]!.slot
  const c = blog.upstreams.of('http://c:1')[0]!.slot
  const set = (fields: Fields) => /^[^;]*/.exec(fields.get('set-cookie')!)![0]
  const first = set(boundBy(ofShop!, requestHead('/'), a))
  const both = requestHead('/', [
    `Cookie: ${set(boundBy(ofBlog!, requestHead('/', [`Cookie: ${first}`]), c))}`,
  ])
  t.equal(boundTo(ofShop!, both), a)
  t.equal(boundTo(ofBlog!, both), c)
  const hidden = requestHead('/', [`Cookie: srv=old; ${first}`])
  t.equal(boundTo(ofShop!, hidden), a)
  t.equal(boundBy(ofShop!, hidden, a).get('set-cookie'), undefined)
  const forged = requestHead('/', [`Cookie: srv=${Array(9).fill('x'.repeat(16)).join('~')}~<b>`])
  t.match(set(boundBy(ofShop!, forged, a)), /^srv=[\w-]{16}(~x{16}){3}$/, 'it stays short')
})

t.test('by hash: a lost upstream moves only its own clients', async (t) => {
  const { group, nameOf, health } = groupOf({ a: {}, b: {}, c: {}, d: {} })
  const sticky = compileStickiness({ by: 'header:x-user', loadFactor: 2 }, group)
  const ask = (user: number) => nameOf(boundTo(sticky, requestHead('/', [`X-User: user-${user}`])))
  const before = Array.from({ length: 400 }, (_, user) => ask(user))
  for (const name of ['a', 'b', 'c', 'd']) {
    const own = before.filter((one) => one === name).length
    t.ok(own > 60 && own < 140, `${name} has ${own} of 400`)
  }
  health('b', false)
  for (let user = 0; user < 400; user++) {
    const now = ask(user)
    if (before[user] === 'b') t.not(now, 'b')
    else if (now !== before[user]) t.fail(`user ${user} went from ${before[user]} to ${now}`)
  }
  t.equal(boundTo(sticky, requestHead('/')), NO_TARGET, 'nothing to go by')
})

t.test('by hash: respects weights', async (t) => {
  const { group, nameOf } = groupOf({ a: { weight: 3 }, b: { weight: 1 } })
  const sticky = compileStickiness({ by: 'path', loadFactor: 1.5 }, group)
  const ask = (path: string) => boundTo(sticky, requestHead(path))
  const names = Array.from({ length: 400 }, (_, i) => nameOf(ask(`/${i}`)))
  const a = names.filter((name) => name === 'a').length
  t.ok(a > 260 && a < 340, `a has ${a} of 400`)
})

t.test('by hash: skips an overloaded upstream', async (t) => {
  const { group, chooser } = groupOf({ a: {}, b: {} })
  const sticky = compileStickiness({ by: 'path', loadFactor: 1.2 }, group)
  for (let i = 0; i < 100; i++)
    chooser.sent(boundTo(sticky, requestHead('/hot')), balancedRequest(group.history), 0)
  const [few, many] = chooser.loads.inFlight.slice(0, 2).sort((x, y) => x - y)
  t.equal(few! + many!, 100)
  t.ok(few! >= 39 && many! > few!, `${few} and ${many}`)
})

t.test('by hash: without a load factor, equal keys stay together', async (t) => {
  const { group, chooser, health } = groupOf({ a: {}, b: {}, c: {} })
  const sticky = compileStickiness({ by: 'path' }, group)
  const room = requestHead('/room', ['Connection: Upgrade', 'Upgrade: websocket'])
  const enter = (count: number) => {
    const slots = Array.from({ length: count }, () => {
      const slot = boundTo(sticky, room)
      chooser.sent(slot, balancedRequest(group.history), 0)
      chooser.tunnelBegan(slot)
      return slot
    })
    return new Set(slots).size
  }
  t.equal(enter(200), 1)
  for (const name of ['a', 'b', 'c']) health(name, false)
  t.equal(enter(50), 1, 'even if all are ill')
})

t.test('by session header: each shard finds the server of a session', async (t) => {
  const [one, other] = [groupOf({ a: {}, b: {}, c: {} }), groupOf({ c: {}, b: {}, a: {} })]
  const sticky = compileStickiness({ header: 'Mcp-Session-Id' }, one.group)
  const elsewhere = compileStickiness({ by: 'header:mcp-session-id' }, other.group)
  t.equal(boundTo(sticky, requestHead('/')), NO_TARGET)
  for (const name of ['a', 'b', 'c']) {
    const { slot } = one.upstreams.of(`http://${name}:1`)[0]!
    const line = 'mcp-session-id: s~1\r\n'
    const session = boundBy(sticky, requestHead('/'), slot, line).list('mcp-session-id') ?? ''
    t.match(session, /^s~1~[\w-]{16}$/)
    const head = requestHead('/', [`MCP-Session-Id: ${session}`])
    t.equal(other.nameOf(boundTo(elsewhere, head)), name)
    t.equal(head.header('mcp-session-id'), 's~1', 'the server gets its own name')
  }
  t.equal(boundBy(sticky, requestHead('/'), 0).count, 0, 'no session')
  const foreign = requestHead('/', ['Mcp-Session-Id: s~1'])
  t.equal(boundTo(sticky, foreign), NO_TARGET)
  t.equal(foreign.header('mcp-session-id'), 's~1')
})

t.test('by hash of the path: equivalent spellings are equal', async (t) => {
  const { group } = groupOf({ a: {}, b: {}, c: {}, d: {} })
  const sticky = compileStickiness({ by: 'path', loadFactor: 1.5 }, group)
  const ask = (path: string) => boundTo(sticky, requestHead(path))
  for (let i = 0; i < 10; i++) {
    const place = ask(`/${i}/a~b%2Fc`)
    for (const path of [`//${i}/a~b%2Fc`, `/%3${i}/%61%7eb%2Fc`, `/${i}/a~b%2fc`]) {
      t.equal(ask(path), place, path)
    }
  }
})

t.test('makes keys of requests', async (t) => {
  const head = requestHead('/p?u=1&v=%20x', ['Cookie: a=1; bb=2', 'X-Y: z'], '2001:db8::7')
  const key = (by: string) => compileRequestKey(by)(head)
  t.equal(key('address'), '2001:db8:0:0::/64')
  t.equal(key('path'), '/p')
  t.equal(key('host'), 'x')
  t.equal(key('header:x-Y'), 'z')
  t.equal(key('cookie:bb'), '2')
  t.equal(key('cookie:b'), undefined)
  t.equal(key('query:v'), ' x')
  t.equal(clientNetwork('192.0.2.1'), '192.0.2.1')
  t.equal(clientNetwork('2001:db8:1:2:3:4:5:6'), '2001:db8:1:2::/64')
  t.equal(clientNetwork('::1'), clientNetwork('::2'))
})
