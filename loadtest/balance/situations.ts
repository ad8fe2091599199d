/** The situations that operators meet, by name. Most have 240 to 300 requests a second. */
import { type Random, randomInt, seededRandom } from '../../src/base/world.ts'
import type { RequestKind, ServerKind, Situation, Trouble } from './situation.ts'

const TIMES = { warmUpMs: 4_000, endMs: 24_000, deadlineMs: 5_000 }

function servers(count: number, kind: Partial<ServerKind> = {}): ServerKind[] {
  return Array.from({ length: count }, () => ({ slots: 4, speed: 1, ...kind }))
}

function work(workMs: number, sigma = 0.5, more: Partial<RequestKind> = {}): RequestKind {
  return { path: '/items/', weight: 1, workMs, sigma, ...more }
}

function situation(name: string, title: string, parts: Partial<Situation>): Situation {
  const usual = { servers: servers(8), kinds: [work(100)], load: 0.8, troubles: [] }
  return { name, title, ...usual, ...TIMES, ...parts }
}

/** Every `everyMs`, a random one of `count` servers has only `share` of its speed for `forMs`. */
export function slowdowns(
  random: Random,
  init: { count: number; everyMs: number; forMs: number; share: number; endMs?: number },
): Trouble[] {
  const { count, everyMs, forMs, share, endMs = TIMES.endMs } = init
  return Array.from({ length: Math.floor(endMs / everyMs) }, (_, i) => {
    const fromMs = (i + random.next()) * everyMs
    return { kind: 'slow', server: randomInt(random, count), fromMs, forMs, share }
  })
}

/** One server after another is down, and then slow while its caches are cold. */
export function rollingRestart(count: number, fromMs: number, stepMs: number): Trouble[] {
  return Array.from({ length: count }, (_, server): Trouble[] => {
    const downMs = fromMs + server * stepMs
    return [
      { kind: 'down', server, fromMs: downMs, forMs: stepMs / 2 },
      { kind: 'slow', server, fromMs: downMs + stepMs / 2, forMs: stepMs / 4, share: 0.5 },
    ]
  }).flat()
}

const UNEQUAL = [1, 2, 3, 2, 1, 2, 3, 2].map((speed) => ({ slots: 4, speed }))
const NEIGHBOURS = slowdowns(seededRandom(1), {
  count: 8,
  everyMs: 1_000,
  forMs: 1_000,
  share: 0.4,
})
const LATE = { server: 0, fromMs: 8_000 }
const ALWAYS = { server: 0, fromMs: 0, forMs: 60_000 }

export const SITUATIONS: readonly Situation[] = [
  situation('equal', '8 equal servers at 80 %', {}),
  situation('long-tail', '8 equal servers at 80 %; log-normal work, σ = 1.3', {
    kinds: [work(100, 1.3)],
  }),
  situation('one-slot', '8 servers at 70 % that serve one request at a time', {
    servers: servers(8, { slots: 1 }),
    kinds: [work(22, 1)],
    load: 0.7,
  }),
  situation('mixed', '8 servers at 75 %; one request in ten takes 50 times as long', {
    kinds: [work(16, 0.3, { weight: 9 }), work(800, 0.3, { path: '/reports/' })],
    load: 0.75,
  }),
  situation('streams', '8 servers at 75 %; event streams of 8 s beside short requests', {
    kinds: [work(100, 0.5, { weight: 20 }), work(8_000, 0.5, { path: '/events/', stream: 'idle' })],
    load: 0.75,
  }),
  situation('busy-streams', 'the same with streams of 5 s that each take a slot', {
    kinds: [work(60, 0.5, { weight: 150 }), work(5_000, 0.5, { path: '/events/', stream: 'busy' })],
    load: 0.75,
  }),
  situation('unequal', '8 servers at 70 % with speeds from 1 to 3', {
    servers: UNEQUAL,
    kinds: [work(170)],
    load: 0.7,
  }),
  situation('sizes', '8 servers at 80 % with 2 to 8 slots', {
    servers: [2, 4, 8, 2, 2, 4, 8, 2].map((slots) => ({ slots, speed: 1 })),
  }),
  situation('slow', '8 servers at 65 %; one is five times as slow for ten seconds', {
    kinds: [work(80)],
    load: 0.65,
    troubles: [{ kind: 'slow', ...LATE, forMs: 10_000, share: 0.2 }],
  }),
  situation('neighbours', '8 unequal servers at 70 %; each second, a neighbour slows another one', {
    servers: UNEQUAL,
    kinds: [work(170)],
    load: 0.7,
    troubles: NEIGHBOURS,
  }),
  situation('pauses', '8 servers at 65 %; each stops for 400 ms about every five seconds', {
    kinds: [work(80)],
    load: 0.65,
    troubles: slowdowns(seededRandom(2), { count: 8, everyMs: 600, forMs: 400, share: 0 }),
  }),
  situation('hang', '8 servers at 70 %; one stops for ten seconds', {
    kinds: [work(85)],
    load: 0.7,
    troubles: [{ kind: 'slow', ...LATE, forMs: 10_000, share: 0 }],
  }),
  situation('restart', '4 servers at 65 %; all restart in turn', {
    servers: servers(4),
    kinds: [work(40)],
    load: 0.65,
    troubles: rollingRestart(4, 6_000, 4_000),
  }),
  situation('blip', '4 servers at 80 %; one answers 500 for two seconds', {
    servers: servers(4),
    kinds: [work(50)],
    troubles: [{ kind: 'fails', ...LATE, forMs: 2_000, status: 500 }],
  }),
  situation('refuses', '8 servers at 75 %; one answers 429 at once for ten seconds', {
    load: 0.75,
    troubles: [{ kind: 'fails', ...LATE, forMs: 10_000, status: 429 }],
  }),
  situation('broken', '8 servers at 70 %; one always answers 500', {
    kinds: [work(85)],
    load: 0.7,
    troubles: [{ kind: 'fails', ...ALWAYS, status: 500 }],
  }),
  situation('flaky', '8 servers at 70 %; one fails a fifth of its requests', {
    kinds: [work(85)],
    load: 0.7,
    troubles: [{ kind: 'fails', ...ALWAYS, status: 500, share: 0.2 }],
  }),
  situation(
    'one-path',
    '4 servers at 80 %; one fails a path that a tenth of the requests ask for',
    {
      servers: servers(4),
      kinds: [work(50, 0.5, { weight: 9 }), work(50, 0.5, { path: '/orders/' })],
      troubles: [{ kind: 'fails', ...ALWAYS, status: 500, path: '/orders/' }],
    },
  ),
  situation('greedy', '8 servers at 80 %; all answer 429 to the bursts of one client', {
    kinds: [work(100, 0.5, { weight: 5 }), work(100, 0.5, { burst: 10, refusedWith: 429 })],
  }),
  situation('overload', '8 servers at 115 %', { kinds: [work(130)], load: 1.15 }),
  situation('shedding', '8 servers at 115 % that answer 503 when eight requests wait', {
    servers: servers(8, { queueMax: 8 }),
    kinds: [work(130)],
    load: 1.15,
  }),
  situation('fronts', '8 equal servers at 80 % behind four balancers', { fronts: 4 }),
  situation('tasks', '8 unequal servers at 75 % that report their load, behind four balancers', {
    servers: UNEQUAL,
    kinds: [work(180, 1)],
    load: 0.75,
    troubles: NEIGHBOURS,
    fronts: 4,
    reportsLoad: true,
  }),
]
