import t from 'tap'
import { addCounts, type Counts, NO_COUNTS } from '../../src/admin/traffic-info.ts'
import { seededRandom } from '../../src/base/world.ts'
import { complaintOf, type Traffic } from '../../src/releases/command/verdict.ts'

const route = (requests: number, errors = 0, slow = 0, name = '/app'): Traffic => ({
  routes: { [name]: { requests, errors, slow } },
  targets: {},
})
const judge = (before: Traffic, during: Traffic, ...peers: Traffic[]) =>
  complaintOf({ past: before, before, during, peers })

t.test('a front that does clearly worse is named', async (t) => {
  t.match(judge(route(100), route(20, 20)), '20 of 20 requests to /app failed')
  t.match(judge(route(100), route(100, 20), route(100)), 'failed')
  t.match(judge(route(100, 40), route(100, 100)), 'failed', 'also if much has failed before')
  t.match(judge(route(100), route(100, 0, 50)), 'took over a second')
  t.match(judge(route(100), route(20, 20, 0, '/new')), '/new failed')
  const targets = { 'http://typo': { requests: 5, errors: 5, slow: 0 } }
  t.match(judge(route(100), { ...route(100), targets }), 'new upstream http://typo')
})

t.test('trouble that is not new, or not its own, does not count', async (t) => {
  t.equal(judge(route(100), route(4, 4)), undefined, 'too few requests')
  t.equal(judge(route(100), route(1_000, 20)), undefined, 'a small share')
  t.equal(
    judge(route(100, 100), route(100, 100), route(100)),
    undefined,
    'it has always failed here',
  )
  t.equal(
    judge(route(100), route(100, 100), route(100, 100)),
    undefined,
    'the backend has failed for all',
  )
  t.equal(judge(route(100), route(100, 0, 100, '/new')), undefined, 'a new route is slow')
})

t.test('a repair is not undone in favour of a configuration that fails more', async (t) => {
  t.equal(judge(route(100, 100), route(100, 0, 100)), undefined, 'the dead upstream was quicker')
  t.equal(
    judge(route(100, 20), route(100, 0, 100)),
    undefined,
    'so was the upstream that failed at times',
  )
  const hanging = {
    routes: { '/app': { requests: 100, errors: 0, slow: 100, abandoned: 100 } },
    targets: {},
  }
  t.equal(judge(hanging, route(100, 30)), undefined, 'the old upstream hung')
  const both = (app: Traffic, rare: Traffic): Traffic => ({
    routes: { ...app.routes, ...rare.routes },
    targets: {},
  })
  const [well, dead] = [route(20, 0, 0, '/rare'), route(20, 20, 0, '/rare')]
  t.equal(
    judge(both(route(500, 500), well), both(route(500), dead)),
    undefined,
    'it breaks less than it repairs',
  )
  t.match(judge(both(route(500), well), both(route(500), dead)), '/rare failed')
  t.match(judge(route(100, 10), route(100, 10, 90)), 'took over a second', 'it repairs nothing')
})

t.test('a client that has left excuses nothing', async (t) => {
  const counts = { requests: 60, errors: 0, slow: 0, abandoned: 1 }
  t.match(judge({ routes: { '/app': counts }, targets: {} }, route(300, 0, 300)), 'took over')
})

t.test('a new route is judged by itself', async (t) => {
  t.match(judge(route(2), route(40, 40)), '/app failed', 'so is a route with hardly any past')
  t.equal(judge(route(1_000), route(100, 20, 0, '/new')), undefined, 'it fails at times')
  const { routes } = route(100, 90)
  const during = { routes: { ...routes, ...route(20, 20, 0, '/new').routes }, targets: {} }
  t.match(judge(route(100, 90), during), '/new failed', 'also beside a route that fails')
})

/**
 * Draws a site with rare, slow and failing routes, and judges a change twice a second for 15 s, as the command does.
 * `killsUpstream`: all requests fail at a route that was reliable, and has a request a second or more.
 */
function drawnComplaint(seed: number, killsUpstream: boolean): string | undefined {
  const random = seededRandom(seed)
  const draw = (low: number, high: number): number => low * (high / low) ** random.next()
  const routes = Array.from({ length: Math.floor(draw(1, 20)) }, () => ({
    perSecond: draw(0.05, 20),
    fails: random.next() < 0.5 ? 0 : Math.min(1, draw(0.005, 1.5)),
    isSlow: random.next() < 0.5 ? 0 : Math.min(1, draw(0.05, 1.5)),
  }))
  if (killsUpstream)
    routes[0] = { ...routes[0]!, perSecond: draw(1.5, 20), fails: draw(0.001, 0.03) }
  const countsIn = (seconds: number, { perSecond, fails, isSlow }: (typeof routes)[0]): Counts => {
    const counts = { ...NO_COUNTS }
    const gap = (): number => -Math.log(1 - random.next()) / perSecond
    for (let at = gap(); at < seconds; at += gap()) {
      counts.requests++
      if (random.next() < fails) counts.errors++
      if (random.next() < isSlow) counts.slow++
    }
    return counts
  }
  const extend = (
    earlier: Traffic | undefined,
    secondsOf: (perSecond: number) => number,
  ): Traffic => ({
    routes: Object.fromEntries(
      routes.map((each, i) => [
        `/${i}`,
        addCounts(earlier?.routes[`/${i}`] ?? NO_COUNTS, countsIn(secondsOf(each.perSecond), each)),
      ]),
    ),
    targets: {},
  })
  const upSeconds = draw(20, 10_000)
  const before = extend(undefined, () => 3)
  const past = extend(before, (perSecond) => Math.min(upSeconds, 100 / perSecond))
  const hasPeer = random.next() < 0.5
  let [during, peer]: (Traffic | undefined)[] = []
  for (let look = 0; look < 30; look++) {
    if (hasPeer) peer = extend(peer, () => 0.5)
    const usual = routes[0]!
    if (killsUpstream) routes[0] = { ...usual, fails: 1 }
    during = extend(during, () => 0.5)
    routes[0] = usual
    const complaint = complaintOf({ past, before, during, peers: peer ? [peer] : [] })
    if (complaint !== undefined) return `seed ${seed}: ${complaint}`
  }
  return undefined
}

/** `TRIAL_SEED` gives the first seed, and `TRIALS` the number of harmless changes. */
const FIRST_SEED = Number(process.env['TRIAL_SEED'] ?? 1)
const TRIALS = Number(process.env['TRIALS'] ?? 1_000)
const seeds = (length: number): number[] => Array.from({ length }, (_, i) => FIRST_SEED + i)

t.test('at most 2 of 1,000 harmless changes are undone', async (t) => {
  const undone = seeds(TRIALS).flatMap((seed) => drawnComplaint(seed, false) ?? [])
  for (const complaint of undone) t.comment(complaint)
  t.ok(undone.length <= TRIALS / 500, `${undone.length} of ${TRIALS} are undone`)
})

t.test('a dead upstream is caught on such sites', async (t) => {
  const drawn = seeds(TRIALS / 5)
  const missed = drawn.filter((seed) => drawnComplaint(seed, true) === undefined)
  t.ok(
    missed.length <= drawn.length / 100,
    `${missed.length} of ${drawn.length} are missed: ${missed.join(' ')}`,
  )
})
