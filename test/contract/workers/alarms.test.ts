/** Alarms, with simulated time. */
import { mock } from 'node:test'
import { type AlarmRule, Worker } from 'aries'
import { type TestOptions, TestWorkers } from 'aries/testing'
import t, { type Test } from 'tap'

const MINUTE_MS = 60_000
type Code = (self: Worker) => unknown

/** A worker at the time 0. `rang` has the time of each alarm, and its arguments. */
function setUp(t: Test, on: { start?: Code; alarm?: Code } = {}, options?: TestOptions) {
  mock.timers.enable({ apis: ['Date'], now: 0 })
  t.teardown(() => mock.timers.reset())
  const rang: unknown[][] = []
  let code: Code
  class Agenda extends Worker {
    override fetch(): Response {
      return new Response()
    }
    override start(): void {
      on.start?.(this)
    }
    override alarm(at: number, name?: string, payload?: unknown): void {
      rang.push([Date.now(), at, name, payload].filter((part) => part !== undefined))
      on.alarm?.(this)
    }
    run(): unknown {
      return code(this)
    }
  }
  const workers = new TestWorkers({ agenda: Agenda }, options)
  const agenda = workers.get('agenda', 'a')
  const run = (given: Code): Promise<unknown> => {
    code = given
    return agenda.call.run()
  }
  return { workers, agenda, run, rang }
}

t.test('alarms ring once each, in order, unless they are replaced or undone', async (t) => {
  const { workers, run, rang } = setUp(t)
  await run((self) => {
    self.setAlarm(9_000)
    self.setAlarm(new Date(2_000))
    self.setAlarm('late', 3_000, new Map([['a', 1]]))
    self.setAlarm('early', 1_000)
    self.setAlarm('never', 1_500)
  })
  await run((self) => self.setAlarm('never', null))
  await t.rejects(run((self) => [self.setAlarm(1), self.setAlarm('undone', 1), JSON.parse('')]))
  t.same(await run((self) => [self.getAlarm(), self.getAlarm('late')]), [2_000, 3_000])
  await workers.advance(10_000)
  t.strictSame(rang, [
    [1_000, 1_000, 'early'],
    [2_000, 2_000],
    [3_000, 3_000, 'late', new Map([['a', 1]])],
  ])
  t.same(await run((self) => self.workers.list('agenda')), [], 'nothing is left')
})

t.test('an alarm at the time 0 is due, and its handler can set the next one', async (t) => {
  const alarm = (self: Worker) => rang.length < 3 && self.setAlarm(Date.now() + 500)
  const { workers, run, rang } = setUp(t, { alarm })
  t.equal(await run((self) => [self.setAlarm(0), self.getAlarm()][1]), 0)
  await workers.advance(10_000)
  t.match(rang, { length: 3, 0: [Number, 0] })
})

t.test('an interval keeps its rhythm, and rings once for missed times', async (t) => {
  const start = (self: Worker) => self.setAlarm('poll', { everyMs: MINUTE_MS })
  const { workers, agenda, run, rang } = setUp(t, { start })
  await run(() => 0)
  await workers.advance(2 * MINUTE_MS)
  mock.timers.setTime(5.5 * MINUTE_MS)
  await agenda.move()
  await workers.advance(0.5 * MINUTE_MS)
  const minutes = rang.map(([ms, at]) => `${Number(at) / MINUTE_MS} at ${Number(ms) / MINUTE_MS}`)
  t.same(minutes, ['1 at 1', '2 at 2', '3 at 5.5', '6 at 6'])
})

t.test('an alarm that `start` sets each time still rings', async (t) => {
  const start = (self: Worker): void => {
    self.setAlarm(Date.now() + MINUTE_MS)
    self.setAlarm('clean up', Date.now() + MINUTE_MS)
    self.setAlarm('other', Date.now() + MINUTE_MS + 1)
  }
  const { workers, agenda, run, rang } = setUp(t, { start })
  await run(() => 0)
  mock.timers.setTime(MINUTE_MS)
  await agenda.move()
  await workers.advance(10 * MINUTE_MS)
  t.same(
    rang.map(([ms, , name = 'own']) => `${name} ${ms}`),
    ['own 60000', 'clean up 60000', 'other 120001'],
  )
})

t.test('an alarm that throws is tried ten times more, and then keeps its rhythm', async (t) => {
  const { workers, run, rang } = setUp(t, { alarm: () => JSON.parse('') })
  await run((self) => self.setAlarm('bad', { everyMs: 10 * MINUTE_MS }))
  await t.rejects(workers.advance(19 * MINUTE_MS))
  const pauses = rang.slice(1).map(([ms], i) => (Number(ms) - Number(rang[i]![0])) / 1_000)
  t.same(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60, 60])
  t.ok(rang.every(([, at]) => at === 10 * MINUTE_MS))
  t.equal(await run((self) => self.getAlarm('bad')), 20 * MINUTE_MS)
})

t.test('an alarm that keeps throwing is tried every ten minutes until it succeeds', async (t) => {
  const DAY_MS = 24 * 60 * MINUTE_MS
  const { workers, agenda, run, rang } = setUp(t, {
    alarm: () => Date.now() < 3 * DAY_MS && JSON.parse(''),
  })
  await run((self) => self.setAlarm(1_000))
  await t.rejects(workers.advance(DAY_MS))
  await agenda.move()
  await t.rejects(workers.advance(3 * DAY_MS))
  const times = rang.map(([ms]) => Number(ms))
  t.same(new Set(times.slice(11).map((ms, i) => ms - times[10 + i]!)), new Set([10 * MINUTE_MS]))
  t.equal(times.filter((ms) => ms >= 3 * DAY_MS).length, 1)
  t.equal(await run((self) => self.getAlarm()), null)
})

t.test('the alarm of a worker that does not start is never given up', async (t) => {
  const startsMs: number[] = []
  const start = () => startsMs.push(Date.now()) > 1 && Date.now() < 20 * MINUTE_MS && JSON.parse('')
  const { workers, agenda, run, rang } = setUp(t, { start })
  await run((self) => self.setAlarm(5_000))
  await agenda.move()
  await t.rejects(workers.advance(30 * MINUTE_MS))
  const times = [...new Set(startsMs)].filter((ms) => ms >= 5_000)
  const pauses = times.slice(1, 9).map((ms, i) => (ms - times[i]!) / 1_000)
  t.same(pauses, [1, 2, 4, 8, 16, 32, 60, 60])
  t.match(rang, { length: 1, 0: [Number, 5_000] })
})

t.test('a worker cannot remove a schedule, and may have an alarm of its name', async (t) => {
  const poll = { worker: 'agenda', key: 'a', everyMs: 2_000, payload: 'scheduled' }
  const { workers, run, rang } = setUp(t, {}, { schedules: { poll } })
  await run((self) => self.setAlarm('poll', 1_000, 'own'))
  await workers.advance(2_000)
  t.same(
    rang.map(([ms, , , payload]) => `${ms} ${payload}`),
    ['1000 own', '2000 scheduled'],
  )
  t.equal(await run((self) => [self.setAlarm('poll', null), self.getAlarm('poll')][1]), 4_000)
})

t.test('cron expressions are right when clocks change', async (t) => {
  const { workers, run, rang } = setUp(t)
  const [spring, autumn] = ['2027-03-27T12:00Z', '2027-10-30T12:00Z']
  for (const [cron, from, hours, expected] of [
    ['0 9 * * *', spring, 48, /^03-28T07:00,03-29T07:00$/],
    ['30 2 * * *', spring, 48, /^03-28T01:..,03-29T00:30$/],
    ['0 9 * * *', autumn, 48, /^10-31T08:00,11-01T08:00$/],
    ['30 2 * * *', autumn, 48, /^10-31T00:30,11-01T01:30$/],
    ['30 * * * *', '2027-10-30T23:45Z', 3, /^10-31T00:30,10-31T01:30,10-31T02:30$/],
  ] as const) {
    mock.timers.setTime(Date.parse(from))
    await run((self) => self.setAlarm('a', { cron, timeZone: 'Europe/Berlin' }))
    await workers.advance(hours * 60 * MINUTE_MS)
    await run((self) => self.setAlarm('a', null))
    t.match(
      rang
        .splice(0)
        .map(([ms]) => new Date(Number(ms)).toISOString().slice(5, 16))
        .join(),
      expected,
    )
  }
})

t.test('invalid times and rules, and too many alarms, are refused', async (t) => {
  await setUp(t).run((self) => {
    const refused = { code: 'ARIES_E_WORKER_FAILED' }
    const wrong = [{}, { everyMs: 10 }, { everyMs: 5_000, cron: '* * * * *' }, { cron: 'daily' }]
    const never = [{ cron: '0 0 31 2 *' }, { cron: '0 9 * * *', timeZone: 'Europe/Atlantis' }]
    for (const rule of [...wrong, { cron: '* * * * * *' }, ...never, new Date('never')]) {
      t.throws(() => self.setAlarm('a', rule as AlarmRule), refused, JSON.stringify(rule))
    }
    t.throws(() => self.setAlarm('', 1), refused)
    t.throws(() => self.setAlarm('a', 1, 'x'.repeat(2_048)), /\b2051\b.*\b2048\b/)
    t.throws(() => self.setAlarm('a', 1, () => 1), /cannot be stored/)
    for (let i = 0; i < 100; i++) self.setAlarm(`a${i}`, 1e12)
    t.throws(() => self.setAlarm('b', 1), /\b100\b/)
    self.setAlarm('a7', 2e12)
    self.setAlarm(3e12)
    t.same([self.getAlarm('a7'), self.getAlarm('b'), self.getAlarm()], [2e12, null, 3e12])
  })
})
