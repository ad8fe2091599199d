/** The work of the programs that have no route: the jobs of the consumer, the ticks of the clock, and the scheduled runs. */
import { type EventEmitter, once } from 'node:events'
import { LATE_MS, type Meter, PATIENCE_MS } from './meter.ts'
import { expectRight, type Program } from './requests.ts'
import type { Upstream } from './upstream.ts'

const JOB_LATE_MS = 5_000

async function expectCall(calls: EventEmitter, path: string, what: string): Promise<void> {
  const [answer] = await once(calls, path, { signal: AbortSignal.timeout(PATIENCE_MS) }).catch(
    () => {
      throw new Error(`${what} does not come`)
    },
  )
  expectRight(answer as string)
}

export function consumer(meter: Meter, { calls, queue }: Upstream): Program {
  const job = (n: number): Promise<void> => {
    queue.add(`${n}`)
    return expectCall(calls, `/jobs/${n}`, `the result of job ${n}`).finally(() =>
      queue.remove(`${n}`),
    )
  }
  return { work: (n) => meter.measure([JOB_LATE_MS - LATE_MS], () => job(n)), stop() {} }
}

/** The next tick does all work that is due. */
export function clock(meter: Meter, { calls }: Upstream): Program {
  return { work: () => meter.measure([0], () => expectCall(calls, '/tick', 'a tick')), stop() {} }
}

/** Takes the due time of each scheduled run, and the fencing token of each tick in their order. */
export function faultsOfRecords(dueTimes: readonly string[], tokens: readonly string[]): string[] {
  const twice = dueTimes.filter((time, i) => dueTimes.indexOf(time) < i)
  const overtaken = tokens.filter((token, i) => i > 0 && BigInt(token) < BigInt(tokens[i - 1]!))
  return [
    ...(dueTimes.length === 0 ? ['the scheduled command has never run'] : []),
    ...twice.map((time) => `the due time ${time} has run twice`),
    ...Array.from(new Set(overtaken), (token) => `the clock ${token} ticks beside its successor`),
  ]
}
