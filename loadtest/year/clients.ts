/** The steady load on all programs, and what it has suffered. */
import { OpenLoop } from '../../test/helpers/load.ts'
import { clock, consumer } from './background.ts'
import { rooms, socketIo, tcp } from './connections.ts'
import { awaitRoom } from './cores.ts'
import { Meter } from './meter.ts'
import { accounts, orders, type Program, reminders, site, stateless, streams } from './requests.ts'
import type { Upstream } from './upstream.ts'
import type { Harm, ProgramName } from './year.ts'

type Start = (meter: Meter, upstream: Upstream) => Program

/** The pieces of work in a second at the rate 1, and the clients. */
const PROGRAMS: Record<ProgramName, readonly [number, Start]> = {
  upstream: [4, (meter) => stateless('/upstream', meter)],
  site: [4, site],
  express: [4, (meter) => stateless('/api', meter)],
  command: [4, (meter) => stateless('/command', meter)],
  consumer: [4, consumer],
  'socket.io': [4, socketIo],
  clock: [4, clock],
  workers: [4, accounts],
  orders: [2, orders],
  rooms: [4, rooms],
  tcp: [4, tcp],
  object: [4, reminders],
  streams: [1, streams],
}

/** The work of these programs does not grow with the rate. */
const FIXED: readonly ProgramName[] = ['consumer', 'clock', 'streams']

const perSecondOf = (name: ProgramName, rate: number): number =>
  PROGRAMS[name][0] * (FIXED.includes(name) ? 1 : rate)

interface Running {
  readonly name: ProgramName
  readonly meter: Meter
  readonly program: Program
  readonly work: () => Promise<void>
  loop: OpenLoop
}

export type Harms = ReadonlyMap<ProgramName, Harm>

export class Clients {
  readonly #running: Running[] = []
  #rate: number

  constructor(firstRate: number) {
    this.#rate = firstRate
  }

  /** One program after another, because all would load their code and open their workers on the same cores. */
  async start(names: readonly ProgramName[], upstream: Upstream, note: (text: string) => void) {
    // The long answers come first, because they need the longest to reach their full number.
    for (const name of names.toSorted(
      (a, b) => Number(b === 'streams') - Number(a === 'streams'),
    )) {
      await awaitRoom()
      const [, start] = PROGRAMS[name]
      const perSecond = perSecondOf(name, this.#rate)
      const meter = new Meter(perSecond, (text) => note(`${name}: ${text}`))
      const program = start(meter, upstream)
      let pieces = 0
      const work = () => program.work(++pieces)
      const loop = new OpenLoop(perSecond, work).start()
      this.#running.push({ name, meter, program, work, loop })
    }
  }

  get rate(): number {
    return this.#rate
  }

  /** Multiplies the work of the table. */
  setRate(rate: number): void {
    this.#rate = rate
    for (const each of this.#running) {
      const perSecond = perSecondOf(each.name, rate)
      if (perSecond === each.meter.perSecond) continue
      each.meter.perSecond = perSecond
      void each.loop.stop()
      each.loop = new OpenLoop(perSecond, each.work).start()
    }
  }

  /** The pieces of work of all programs. */
  get perSecond(): number {
    return Math.round(this.#running.reduce((sum, { meter }) => sum + meter.perSecond, 0))
  }

  get areWaiting(): boolean {
    return this.#running.some(({ meter }) => meter.isWaiting)
  }

  /** The returned function tells the harm from now on. */
  count(): () => Harms {
    const before = this.#running.map(({ meter }) => meter.harm)
    return () =>
      new Map(
        this.#running.map(({ name, meter: { harm } }, i) => {
          const { outageSeconds, failed, closed } = before[i]!
          const since = {
            outageSeconds: harm.outageSeconds - outageSeconds,
            failed: harm.failed - failed,
            closed: harm.closed - closed,
          }
          return [name, since]
        }),
      )
  }

  /** An event that met fewer long answers would cut fewer. */
  async awaitFullLoad(): Promise<void> {
    await Promise.all(this.#running.map(async ({ program }) => program.awaitFullLoad?.()))
  }

  async endLoad(): Promise<void> {
    await Promise.all(this.#running.map(({ loop }) => loop.stop()))
  }

  /** Follows `endLoad`. Resolves with the writes that are lost or doubled. */
  async audit(): Promise<string[]> {
    const faults = await Promise.all(this.#running.map(async ({ program }) => program.audit?.()))
    return faults.flatMap((each) => each ?? [])
  }

  async stop(): Promise<void> {
    await Promise.all(this.#running.flatMap(({ loop, program }) => [loop.stop(), program.stop()]))
  }
}
