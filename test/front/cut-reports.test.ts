import { setImmediate as tick } from 'node:timers/promises'
import t from 'tap'
import { reportCuts } from '../../src/front/handover/cut-reports.ts'
import { until } from '../helpers/until.ts'

const NEVER = new Promise<void>(() => {})

t.test('a replaced front does not end while a report of its cuts is on the way', async (t) => {
  const [retired, received] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()]
  const events: string[] = []
  let total = 0
  const send = async (count: number): Promise<void> => {
    events.push(`sends ${count}`)
    await received.promise
    events.push('has arrived')
  }
  const ended = reportCuts({ total: () => total, send, ending: NEVER }, retired.promise).then(() =>
    events.push('ends'),
  )
  total = 2
  await until('the report is sent', () => events.length > 0)
  retired.resolve()
  await tick()
  received.resolve()
  await ended
  t.strictSame(events, ['sends 2', 'has arrived', 'ends'])
})

t.test('a report that nobody receives does not keep a stopping front', async (t) => {
  let total = 0
  const deps = { total: () => total, send: () => NEVER, ending: Promise.resolve() }
  const ended = reportCuts(deps, Promise.resolve())
  total = 1
  await t.resolves(ended)
})
