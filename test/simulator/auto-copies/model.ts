/** Clients, a front, nodes with copies of a program, and a database, request by request. The scalers are the real ones. */

import { VirtualClock } from '../../../src/base/virtual-clock.ts'
import { type Random, seededRandom } from '../../../src/base/world.ts'
import { CopyTraffic } from '../../../src/front/copies/copy-traffic.ts'
import { CopyScaler } from '../../../src/node/commands/copy-scaler.ts'
import type { ListedCopy } from '../../../src/wire/copies.ts'
import { type AnswerTimes, addAnswers } from '../../../src/wire/traffic.ts'

const ROUND_MS = 500
const REPORT_MS = 1_000
const USAGE_MS = 2_000
export const COPY_BYTES = 100

export interface Program {
  /** The requests that a copy works on at once, and its threads that compute. */
  readonly width: number
  readonly threads?: number
  /** The mean times of a request. */
  readonly cpuMs?: number
  readonly waitMs?: number
  readonly queryMs?: number
  /** The standard deviation of their logarithm. */
  readonly spread?: number
  readonly startMs?: number
  /** What the first request of a copy takes longer. */
  readonly coldMs?: number
  /** It reads all requests at once and queues them itself, so a probe does not wait. */
  readonly queuesItself?: boolean
  /** It also listens on a fixed port. */
  readonly startsOnce?: boolean
}

export interface Scene {
  readonly program: Program
  readonly seconds: number
  /** By the second of the run: clients that ask again at once, or requests a second that come whatever happens. */
  readonly clients?: (second: number) => number
  readonly perSecond?: (second: number) => number
  /** After this time, a client gives up. The program does not notice. */
  readonly patienceMs?: number
  /** The queries that the database serves at once. */
  readonly queries?: (second: number) => number
  /** The factor by which all work takes longer. */
  readonly slowness?: (second: number) => number
  readonly nodes?: number
  readonly cores?: number
  readonly memoryBytes?: (second: number) => number
  readonly copiesMax?: number
  /** In place of the scalers. */
  readonly fixed?: number
}

/** For each second of the run. */
export interface Run {
  readonly answers: number[]
  /** On the node that has most. */
  readonly copies: number[]
}

/** Serves so many at once, in their order. */
class Line {
  busy = 0
  readonly #width: () => number
  #waiting: (() => void)[] = []
  #next = 0

  constructor(width: () => number) {
    this.#width = width
  }

  enter(work: (leave: () => void) => void): void {
    this.#waiting.push(() =>
      work(() => {
        this.busy--
        this.#serve()
      }),
    )
    this.#serve()
  }

  #serve(): void {
    while (this.busy < this.#width() && this.#next < this.#waiting.length) {
      this.busy++
      this.#waiting[this.#next++]!()
    }
    if (this.#next === this.#waiting.length) [this.#waiting, this.#next] = [[], 0]
  }
}

interface Copy {
  readonly readyMs: number
  readonly slots: Line
  readonly threads: Line
  readonly cores: Line
  readonly work: { open: number; answers?: AnswerTimes | undefined }
  readonly node: { cpuMs: number }
  isCold: boolean
}

export function run(scene: Scene, seed: number): Run {
  const { program, seconds, cores = 8, patienceMs = 60_000 } = scene
  const random = seededRandom(seed)
  const clock = new VirtualClock()
  const second = (): number => Math.floor(clock.nowMs() / 1_000)
  const result: Run = { answers: Array.from({ length: seconds + 1 }, () => 0), copies: [] }
  const database = new Line(() => scene.queries?.(second()) ?? Number.POSITIVE_INFINITY)
  const traffic = new CopyTraffic()
  const every = (ms: number, work: () => void, firstMs = ms * random.next()): void =>
    void clock.after(firstMs, () => {
      work()
      every(ms, work, ms)
    })
  const isReady = ({ readyMs }: Copy): boolean => readyMs <= clock.nowMs()
  const pass = (line: Line | undefined, ms: number, next: () => void): void => {
    if (ms === 0) next()
    else if (!line) clock.after(ms, next)
    else line.enter((leave) => clock.after(ms, () => [leave(), next()]))
  }

  const nodes = Array.from({ length: scene.nodes ?? 1 }, (_, index) => {
    const id = `n${index}`
    const node = { copies: [] as Copy[], cpuMs: 0 }
    const ownCores = new Line(() => cores)
    const scaler = new CopyScaler({ copies: scene.fixed ?? 1 })
    /** They finish their requests, and serve again if they are wanted meanwhile. */
    let ending: Copy[] = []
    const arrange = (startMs: number): void => {
      ending = [...node.copies.splice(scaler.copies), ...ending].filter(
        ({ work }) => work.open > 0 || work.answers,
      )
      node.copies.push(...ending.splice(0, scaler.copies - node.copies.length))
      while (node.copies.length < scaler.copies)
        node.copies.push({
          readyMs: clock.nowMs() + startMs,
          slots: new Line(() => program.width),
          threads: new Line(() => program.threads ?? 1),
          cores: ownCores,
          work: { open: 0 },
          node,
          isCold: true,
        })
    }
    arrange(0)
    let [cpu, reported] = [0, traffic.of(id)]
    every(USAGE_MS, () => ([cpu, node.cpuMs] = [Math.min(cores, node.cpuMs / USAGE_MS), 0]))
    every(REPORT_MS, () => {
      const all = [...node.copies, ...ending]
      const listed = all.map((_, i) => ({ id: `${i}`, command: 'web' }) as ListedCopy)
      const work = all.map(({ work }, i) => [i, { ...work }])
      for (const copy of all) copy.work.answers = undefined
      traffic.add(id, listed, Object.fromEntries(work), clock.nowMs())
      reported = traffic.of(id)
    })
    let probe = { sentMs: 0, tookMs: 0 as number | undefined, earlierMs: 0 }
    every(1_000, () => {
      if (probe.tookMs === undefined) return
      const own: typeof probe = {
        sentMs: clock.nowMs(),
        tookMs: undefined,
        earlierMs: probe.tookMs,
      }
      const ready = node.copies.filter(isReady)
      const copy = ready[Math.floor(random.next() * ready.length)]!
      const done = () => (own.tookMs = clock.nowMs() - own.sentMs + 2 + 20 * random.next())
      probe = own
      if (program.queuesItself) done()
      else pass(copy.slots, 0.01, () => pass(copy.threads, 0.01, done))
    })
    every(ROUND_MS, () => {
      if (scene.fixed) return
      const hasFailed = program.startsOnce === true && node.copies.length > 1
      scaler.step(ROUND_MS, {
        traffic: Object.values(reported),
        copies: hasFailed ? 1 : node.copies.filter(isReady).length,
        cpu,
        probeMs: probe.tookMs ?? Math.max(probe.earlierMs, clock.nowMs() - probe.sentMs),
        copiesMax: scene.copiesMax ?? 64,
        hasFailed,
        idleCores: cores - cpu,
        copyBytes: COPY_BYTES,
        spareBytes: (scene.memoryBytes?.(second()) ?? 1e9) - 2 * COPY_BYTES * node.copies.length,
      })
      arrange(program.startMs ?? 400)
    })
    return node
  })

  const request = (onEnd: () => void): void => {
    const ready = nodes.flatMap(({ copies }) => copies.filter(isReady))
    const least = Math.min(...ready.map(({ work }) => work.open))
    const best = ready.filter(({ work }) => work.open === least)
    const copy = best[Math.floor(random.next() * best.length)]!
    const sentMs = clock.nowMs()
    const factor = logNormal(random, program.spread ?? 0.02) * (scene.slowness?.(second()) ?? 1)
    const { cpuMs = 0, waitMs = 0, queryMs = 0, coldMs = 0 } = program
    let isOver = false
    const end = (isAnswered: boolean): void => {
      if (isOver) return
      isOver = true
      giveUp?.cancel()
      copy.work.open--
      const ms = clock.nowMs() - sentMs
      if (isAnswered) {
        copy.work.answers = addAnswers(copy.work.answers, {
          count: 1,
          totalMs: ms,
          queuedMs: 0,
          fastestMs: ms,
        })
        result.answers[second()]!++
      }
      onEnd()
    }
    const giveUp = scene.perSecond && clock.after(patienceMs, () => end(false))
    const compute = (next: () => void): void =>
      copy.threads.enter((leave) =>
        pass(copy.cores, factor * cpuMs, () => {
          copy.node.cpuMs += factor * cpuMs
          leave()
          next()
        }),
      )
    copy.work.open++
    copy.slots.enter((leave) => {
      const ms = factor * waitMs + (copy.isCold ? coldMs : 0)
      copy.isCold = false
      const query = () => pass(database, factor * queryMs, () => [leave(), end(true)])
      compute(() => pass(undefined, ms, query))
    })
  }

  let clients = 0
  const ask = (): void => {
    if (clients > scene.clients!(second())) clients--
    else clock.after(0.5 * random.next(), () => request(ask))
  }
  const arrive = (): void => {
    const perSecond = scene.perSecond!(second())
    if (perSecond > 0) request(() => {})
    clock.after((-1_000 * Math.log(1 - random.next())) / (perSecond || 1), arrive)
  }
  if (scene.perSecond) arrive()
  const eachSecond = (): void => {
    for (; clients < (scene.clients?.(second()) ?? 0); ask()) clients++
    result.copies.push(Math.max(...nodes.map(({ copies }) => copies.length)))
  }
  every(1_000, eachSecond, 0)
  clock.runUntil(1_000 * seconds - 1)
  return result
}

/** Its mean is 1. */
function logNormal(random: Random, spread: number): number {
  const normal = Math.sqrt(-2 * Math.log(1 - random.next())) * Math.cos(2 * Math.PI * random.next())
  return Math.exp(spread * normal - spread ** 2 / 2)
}
