/** `state`: its values, and that `aries/testing` and `aries dev` catch changes in place. */
import { inspect } from 'node:util'
import t from 'tap'
import { turnsOfWorker } from '../../helpers/turns.ts'

t.test('a value is taken as structured clone takes it, or refused with its name', async (t) => {
  class Point {
    x = 1
    readonly #hidden = 2
    toJSON(): number {
      return this.#hidden
    }
  }
  class Index extends Map<string, unknown> {}
  const taken = {
    objects: [new Point(), new Index([['a', new Point()]]), new Map([[{ a: 1 }, new Set([1n])]])],
    others: [Float16Array.of(1), Uint8Array.of(1, 2), new Date(5), { a: [null, { b: 'ü' }] }],
    nothing: undefined,
  }
  const { turn, move } = turnsOfWorker()
  await turn(({ state }) => Object.entries(taken).map(([name, value]) => state.set(name, value)))
  await move()
  await turn(({ state }) =>
    t.strictSame(Object.fromEntries(state.entries()), structuredClone(taken)),
  )

  const refused = {
    promise: Promise.resolve(1),
    weak: new WeakMap(),
    headers: new Headers(),
    iterator: [1].values(),
    proxy: new Proxy({ a: 1 }, {}),
    symbol: Symbol('a'),
    function: () => 1,
    boxed: Object(1n) as unknown,
  }
  for (const [name, value] of Object.entries(refused)) {
    const words = new RegExp(
      `state "${name}" cannot be stored: ${name === 'promise' ? '.*await' : ''}`,
    )
    for (const each of [value, { deep: [value] }, [new Point(), value]]) {
      await t.rejects(
        turn(({ state }) => state.set(name, each)),
        words,
      )
    }
  }
})

t.test('invalid names, and entries or turns that are too large, are refused', async (t) => {
  const { turn } = turnsOfWorker()
  for (const name of ['', 'x'.repeat(513)]) {
    await t.rejects(
      turn(({ state }) => state.set(name, 1)),
      /bytes of Unicode text/,
    )
  }
  const code = 'ARIES_E_STATE_TOO_LARGE'
  const huge = turn(({ state }) => state.set('huge', new Uint8Array(2 ** 25 + 1)))
  await t.rejects(huge, { code, message: /the limit for one entry/ })
  const many = turn(({ state }) =>
    Array.from({ length: 9 }, (_, i) => state.set(`${i}`, new Uint8Array(3e7))),
  )
  await t.rejects(many, { code, message: /change the rest in another one/ })
  await turn(({ state }) => t.equal(state.size, 0))
})

t.test('a change in place is caught, at once or at the end of its turn', async (t) => {
  const caught = async <T>(value: T, change: (value: T) => unknown, why: RegExp): Promise<void> => {
    const { turn } = turnsOfWorker()
    await turn(({ state }) => state.set('value', structuredClone(value)))
    await t.rejects(
      turn(({ state }) => change(state.get('value') as T)),
      why,
    )
    await turn(({ state }) => t.same(state.get('value'), value))
  }
  const atOnce = /Cannot .*change a copy/
  const atTheEnd = /state "value" was changed in place; .*change a copy/
  await caught([1, 2], (list) => list.push(3), atOnce)
  await caught([1, 2], (list) => list.pop(), atOnce)
  await caught([2, 1], (list) => list.sort((a, b) => a - b), atOnce)
  await caught([1, 2], (list) => (list.length = 0), atOnce)
  await caught({ a: { b: 1 } }, (value) => value.a.b++, atOnce)
  await caught<{ a?: number }>({ a: 1 }, (value) => delete value.a, atOnce)
  await caught({ a: 1 }, (value) => Object.assign(value, { b: 1 }), atOnce)
  await caught({ a: 1 }, (value) => Object.defineProperty(value, 'c', {}), atOnce)
  await caught(new Map([['a', [1]]]), (map) => map.get('a')!.push(2), atOnce)
  await caught(new Map([['a', 1]]), (map) => map.set('b', 2), atTheEnd)
  await caught({ in: new Set([1]) }, (value) => value.in.delete(1), atTheEnd)
  await caught(new Date(5), (date) => date.setTime(6), atTheEnd)
  await caught(Uint8Array.of(1, 2), (bytes) => (bytes[0] = 9), atTheEnd)

  const { turn } = turnsOfWorker()
  let kept = new Set<string>()
  await turn(({ state }) => state.set('value', new Set(['a'])))
  await turn(({ state }) => (kept = state.get('value') as Set<string>))
  await t.rejects(
    turn(() => kept.add('b')),
    atTheEnd,
    'also of a value of an earlier turn',
  )
})

t.test('a value in the hands of its author is not frozen', async (t) => {
  const { turn } = turnsOfWorker()
  const own = [1]
  await turn(({ state }) => state.set('set', new Set('a')))
  await turn(({ state }) => {
    state.set('own', own).set('set', (state.get('set') as Set<string>).add('b'))
    own.push(2)
    ;(state.get('own') as number[]).push(3)
  })
  own.push(4)
  await turn(({ state }) =>
    t.same([state.get('own'), state.get('set')], [[1, 2, 3], new Set('ab')]),
  )
})

t.test('to read a value is no change', async (t) => {
  const cycle: unknown[] = [1n, undefined, Number.NaN]
  cycle.push(cycle)
  const list = Array.from({ length: 200_000 }, (_, i) => i)
  const map = new Map([[{ key: 1 }, { value: new Date(1) }]])
  const values = [
    cycle,
    /a+/g,
    new RangeError('no'),
    map,
    Float32Array.of(1.5),
    new Map(list.entries()),
    list,
  ]
  const { turn } = turnsOfWorker()
  await turn(({ state }) => values.map((value, i) => state.set(`${i}`, value)))
  await turn(({ state }) => {
    for (const [i, value] of state.entries()) t.equal(inspect(value), inspect(values[Number(i)]))
    t.ok((state.get('1') as RegExp).test('aa'))
  })
})
