/** `workers.get` and `workers.list`, before anything is sent. */
import type { Worker } from 'aries'
import t from 'tap'
import { turnsOfWorker } from '../../helpers/turns.ts'

const { turn } = turnsOfWorker()

t.test('a handle has the methods of its class, and to look at it calls nothing', (t) =>
  turn(async ({ workers }) => {
    const { call } = workers.get<Worker & { add(n: number): number }>('runner', 'b')
    t.equal(await Promise.resolve(call), call)
    t.equal(JSON.stringify(call), '{}')
    void ((): Promise<number> => call.add(1))
    // @ts-expect-error an argument of another type
    void (() => call.add('1'))
    // @ts-expect-error a handler is not for callers
    void (() => call.fetch)
    // @ts-expect-error nor is what every worker has
    void (() => call.setAlarm)
  }),
)

t.test('fetch takes all forms of a request, and options accumulate', (t) =>
  turn(async ({ workers }) => {
    const handle = workers.get('runner', 'ä/b')
    const seen = async (...args: Parameters<typeof handle.fetch>) =>
      (await handle.fetch(...args)).json()
    t.same(await seen('/a b?c=%20'), ['GET', 'http://runner/a%20b?c=%20', ''])
    t.match(await seen(new URL('https://a.test:8443/x'), { method: 'DELETE' }), [
      'DELETE',
      '//a.test:8443/x',
    ])
    t.same(await seen(new Request('http://h/', { method: 'PUT', body: 'text' })), [
      'PUT',
      'http://h/',
      'text',
    ])
    const keyed = handle.with({ key: 'k' }).with({ timeoutMs: 60_000 })
    await keyed.fetch('/')
    t.same(
      [keyed.key, (await keyed.fetch('/')).headers.get('idempotent-replayed')],
      ['ä/b', 'true'],
    )
  }),
)

t.test('invalid names of workers and options of lists are refused', (t) =>
  turn(async ({ workers }) => {
    const code = 'ARIES_E_BAD_REQUEST'
    for (const name of ['run/ner', '']) t.throws(() => workers.get(name, 'a'), { code })
    for (const key of ['', 'a\0', 'k'.repeat(513), 5 as never]) {
      t.throws(() => workers.get('runner', key), { code })
    }
    for (const name of ['run/ner', undefined as never]) {
      await t.rejects(workers.list(name), { code, message: /name of the class/ })
    }
    for (const [options, message] of [
      [{ prefix: 5 }, /`prefix`/],
      [{ prefix: null }, /`prefix`/],
      [{ after: 'a\0' }, /`after`/],
      [{ prefix: 'b', after: 'a' }, /does not begin with `prefix`/],
      [{ limit: 0 }, /`limit` is 0, and must be a whole number from 1 to 1000/],
      [{ limit: 1_001 }, /`limit` is 1001/],
      [{ limit: 1.5 }, /`limit` is 1.5/],
      [{ limit: '5' }, /`limit` is '5'/],
      [{ limit: Number.NaN }, /`limit` is NaN/],
    ] as [object, RegExp][]) {
      await t.rejects(workers.list('runner', options), { code, message })
    }
    t.same(await workers.list('runner', { prefix: 'a/', after: '', limit: undefined }), [])
  }),
)
