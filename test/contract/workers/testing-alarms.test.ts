/** Alarms and schedules in `aries/testing`. */
import { mock } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { Worker } from 'aries'
import { type TestOptions, TestWorkers } from 'aries/testing'
import t from 'tap'
import { until } from '../../helpers/until.ts'

const HOUR_MS = 3_600_000

for (const interleaving of [false, true]) {
  /** `onAlarm`: runs in each alarm, after it was noted with its second, its attempt and its payload. */
  const setUp = (onAlarm: (attempt: number) => unknown = () => 0, options?: TestOptions) => {
    const rang: string[] = []
    const beginMs = Date.now()
    class Timer extends Worker {
      static readonly interleaving = interleaving
      override fetch(): Response {
        return new Response()
      }
      set(name: string, inMs: number): void {
        this.setAlarm(name, Date.now() + inMs)
      }
      next(name: string): number | null {
        return this.getAlarm(name)
      }
      override async alarm(_: number, name = '', payload: unknown = '', attempt = 0) {
        rang.push(`${name} ${(Date.now() - beginMs) / 1_000} ${attempt} ${payload}`.trim())
        await onAlarm(attempt)
      }
    }
    const workers = new TestWorkers({ timer: Timer }, options)
    return { workers, timer: workers.get('timer', 'a'), rang }
  }

  await t.test(interleaving ? 'with interleaving' : 'one turn at a time', async (t) => {
    mock.timers.enable({ apis: ['Date'], now: Date.UTC(2030, 0, 1) })
    t.teardown(() => mock.timers.reset())

    await t.test('the test waits for an alarm that rings by itself', async (t) => {
      for (const way of ['advance', 'ring']) {
        const over = Promise.withResolvers<void>()
        const { workers, timer, rang } = setUp(() => over.promise)
        await timer.call.set('later', HOUR_MS)
        await timer.call.set('now', 0)
        await until('it rings', () => rang.length > 0)
        const waiting = way === 'ring' ? timer.ring() : workers.advance(1_000)
        t.equal(await Promise.race([waiting, setImmediate('waits')]), 'waits')
        over.resolve()
        await waiting
        t.same(rang, ['now 0 0'])
      }
    })

    await t.test('an alarm that fails rings again, and delays no other', async (t) => {
      const { workers, timer, rang } = setUp((attempt) => {
        if (attempt < 3 && rang.at(-1)!.startsWith('weak')) throw new Error('not yet')
      })
      await timer.call.set('weak', 10_000)
      await timer.call.set('sound', 12_000)
      await t.rejects(workers.advance(HOUR_MS), /not yet/)
      t.same(rang, ['weak 10 0', 'weak 11 1', 'sound 12 0', 'weak 13 2', 'weak 17 3'])
      await timer.call.set('weak', HOUR_MS)
      for (const _ of [0, 1, 2]) await t.rejects(timer.ring(), /not yet/)
      await timer.ring()
      t.equal(rang.at(-1), 'weak 3600 3')
    })

    await t.test('an alarm that always fails is kept', async (t) => {
      const { workers, timer, rang } = setUp(() => Promise.reject(new Error('never')))
      await timer.call.set('broken', 1_000)
      await t.rejects(workers.advance(HOUR_MS), /never/)
      t.same([rang.length, (await timer.call.next('broken')) !== null], [16, true])
    })

    await t.test('years pass in one step', async (t) => {
      const { workers, timer, rang } = setUp()
      await timer.call.set('far', 20_000 * HOUR_MS)
      const ticks = t.capture(mock.timers, 'tick', mock.timers.tick)
      await workers.advance(20_000 * HOUR_MS)
      t.same(rang, ['far 72000000 0'])
      t.ok(ticks().length < 5)
    })

    await t.test('alarms and schedules are rung by their names', async (t) => {
      const { timer, rang } = setUp()
      await timer.call.set('first', HOUR_MS)
      await timer.call.set('second', 2 * HOUR_MS)
      await Promise.all([timer.ring('second'), timer.ring('nightly', 'full')])
      t.same(rang, ['second 0 0', 'nightly 0 0 full'])
      t.equal(await timer.call.next('first'), Date.now() + HOUR_MS)
      t.equal(await timer.call.next('second'), null)
    })

    await t.test('schedules ring without a request, also after a move', async (t) => {
      const hourly = { worker: 'timer', key: 'a', everyMs: HOUR_MS, payload: 'full' }
      const { workers, timer, rang } = setUp(undefined, { schedules: { hourly } })
      await workers.advance(HOUR_MS)
      await timer.move()
      await workers.advance(HOUR_MS)
      t.same(rang, ['hourly 3600 0 full', 'hourly 7200 0 full'])
      t.equal(await timer.call.next('hourly'), Date.now() + HOUR_MS)
      const schedules = { wrong: { worker: 'timer', key: 'a', cron: 'at night' } }
      t.throws(() => setUp(undefined, { schedules }), /cron/)
    })
  })
}
