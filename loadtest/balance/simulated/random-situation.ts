/** Draws a situation from a seed: servers, kinds of requests, a load and up to two troubles. */
import { type Random, randomInt, seededRandom } from '../../../src/base/world.ts'
import {
  type RequestKind,
  requestsPerSecond,
  type ServerKind,
  type Situation,
  type Trouble,
} from '../situation.ts'
import { rollingRestart, slowdowns } from '../situations.ts'

const TIMES = { warmUpMs: 4_000, endMs: 24_000, deadlineMs: 5_000 }

/** A trouble up to this long may leave the other servers overloaded. */
const BLIP_MS = 1_000

export function randomSituation(seed: number): Situation {
  const draw = new Draw(seededRandom(seed))
  const servers = draw.servers()
  const kinds = draw.kinds()
  const troubles = Array.from({ length: draw.one([0, 1, 1, 1, 2]) }, () =>
    draw.trouble(servers.length, kinds),
  ).flat()
  const wanted = draw.one([0.2, 0.4, 0.6, 0.7, 0.7, 0.8, 0.8, 0.9, 1.1])
  const load = Math.min(wanted, loadMax(servers, troubles))
  draw.words.push(`load ${load.toFixed(2)}`)
  const fronts = draw.one([1, 1, 1, 2, 4])
  const reportsLoad = draw.one([false, false, false, true]) && load < 1
  const perSecond = draw.one([60, 250, 250, 500])
  draw.words.push(`${perSecond} requests/s`, `${fronts} front(s)`)
  if (reportsLoad) draw.words.push('load reports')
  const title = draw.words.join('; ')
  const parts = {
    name: `seed ${seed}`,
    title,
    servers,
    load,
    troubles,
    fronts,
    reportsLoad,
    ...TIMES,
  }
  // Work of more than a few hundred milliseconds would need longer runs.
  const scale = Math.min(3, requestsPerSecond({ ...parts, kinds }) / perSecond)
  const scaled = kinds.map((kind) =>
    kind.stream ? kind : { ...kind, workMs: kind.workMs * scale },
  )
  return { ...parts, kinds: scaled }
}

/**
 * Only equal servers without troubles are overloaded for long. Among unequal ones, round robin then gives up the
 * requests of the weakest, and so has the best p50: a choice of whom to fail, which no figure can judge.
 */
function loadMax(servers: readonly ServerKind[], troubles: readonly Trouble[]): number {
  const capacities = servers.map(({ slots, speed }) => slots * speed)
  if (troubles.length === 0 && new Set(capacities).size === 1) return Number.POSITIVE_INFINITY
  const long = troubles.filter(({ kind, forMs }) => forMs > BLIP_MS || kind === 'down')
  const total = capacities.reduce((a, b) => a + b)
  const left = long.map(({ fromMs: nowMs }) => {
    const active = long.filter(({ fromMs, forMs }) => fromMs <= nowMs && nowMs < fromMs + forMs)
    const untroubled = capacities.filter((_, i) => active.every(({ server }) => server !== i))
    return untroubled.reduce((a, b) => a + b, 0) / total
  })
  return Math.max(0.1, 0.9 * Math.min(1, ...left))
}

class Draw {
  /** What was drawn, for the title. */
  readonly words: string[] = []
  readonly #random: Random

  constructor(random: Random) {
    this.#random = random
  }

  one<const T>(values: readonly T[]): T {
    return values[randomInt(this.#random, values.length)]!
  }

  servers(): ServerKind[] {
    const count = this.one([2, 3, 4, 4, 8, 8, 16])
    const slots = this.one([1, 2, 4, 4, 8, 32])
    const speeds = this.one([[1], [1], [1], [1, 1.3], [1, 2, 3, 2], [2, 2, 2, 0.5]])
    const sizes = this.one([[1], [1], [1], [1, 2], [1, 1, 4]])
    const isShared = this.one([false, false, true])
    const queueMax = this.one([undefined, undefined, undefined, undefined, 4 * slots])
    this.words.push(
      `${count} servers, speeds ${speeds.join('/')}, ${isShared ? 'shared ' : ''}slots ${sizes.map((size) => size * slots).join('/')}`,
    )
    if (queueMax !== undefined) this.words.push(`503 at ${queueMax} waiting`)
    return Array.from({ length: count }, (_, i) => ({
      slots: slots * sizes[i % sizes.length]!,
      speed: speeds[i % speeds.length]!,
      isShared,
      ...(queueMax !== undefined && { queueMax }),
    }))
  }

  kinds(): RequestKind[] {
    const sigma = this.one([0.1, 0.5, 0.5, 1, 1.3])
    const burst = this.one([1, 1, 1, 6])
    const usual = { path: '/items/', weight: 90, workMs: 50, sigma, burst }
    const other = { path: '/other/', weight: 10, workMs: 50, sigma: 0.3 }
    const [words, second] = this.one<[string, Partial<RequestKind>]>([
      ['', { sigma }],
      ['', { sigma }],
      ['', { sigma }],
      [', a tenth is 10 times as long', { workMs: 500 }],
      [', two thirds are very short', { weight: 180, workMs: 2 }],
      [', idle streams', { weight: 4, workMs: 8_000, stream: 'idle' }],
      [', one client gets 429', { path: '/items/', weight: 20, burst: 10, refusedWith: 429 }],
      [', one path gets 500 everywhere', { refusedWith: 500 }],
    ])
    this.words.push(`σ ${sigma}${burst > 1 ? `, bursts of ${burst}` : ''}${words}`)
    return [usual, { ...other, ...second }]
  }

  trouble(count: number, kinds: readonly RequestKind[]): Trouble[] {
    const forMs = this.one([500, 2_000, 10_000, 60_000])
    const when = {
      server: randomInt(this.#random, count),
      fromMs: this.one([0, 6_000, 9_000]),
      forMs,
    }
    const during = `from ${when.fromMs} ms for ${forMs} ms`
    const kind = this.one(['fails', 'fails', 'path', 'slow', 'down', 'slowdowns', 'restart'])
    if (kind === 'restart') {
      this.words.push('a rolling restart')
      return rollingRestart(count, 6_000, 16_000 / count)
    }
    if (kind === 'slowdowns') {
      const [share, lastsMs] = this.one([
        [0, 50],
        [0, 300],
        [0.4, 1_000],
        [0.5, 3_000],
      ])
      const everyMs = (lastsMs * this.one([10, 30])) / count
      this.words.push(`every ${Math.round(everyMs)} ms one has speed ${share} for ${lastsMs} ms`)
      return slowdowns(this.#random, { count, everyMs, forMs: lastsMs, share })
    }
    if (kind === 'down') {
      this.words.push(`one is down ${during}`)
      return [{ kind, ...when }]
    }
    if (kind === 'slow') {
      const share = this.one([0, 0.1, 0.5])
      this.words.push(`one has speed ${share} ${during}`)
      return [{ kind, ...when, share }]
    }
    const status = this.one([429, 500, 503])
    const share = kind === 'path' ? 1 : this.one([0.02, 0.2, 0.5, 1, 1])
    const afterMs = this.one([0.5, 0.5, 50])
    const part = kind === 'path' ? 'one path' : `${100 * share} %`
    this.words.push(`one answers ${part} with ${status} after ${afterMs} ms ${during}`)
    const path = kind === 'path' && { path: kinds[1]!.path }
    return [{ kind: 'fails', ...when, status, share, afterMs, ...path }]
  }
}
