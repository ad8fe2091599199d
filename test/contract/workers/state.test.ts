/** `state`: its values, and their changes in place. */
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

t.test('a change in place is saved, or undone with its turn', async (t) => {
  const check = async <T>(value: T, change: (value: T) => unknown): Promise<void> => {
    const { turn, move } = turnsOfWorker()
    const changed = structuredClone(value)
    change(changed)
    let kept!: T
    await turn(({ state }) => state.set('got', structuredClone(value)).set('kept', value))
    await turn(({ state }) => (kept = state.get('kept') as T))
    const both = (state: { get(name: string): unknown }) => [state.get('got') as T, kept]
    await t.rejects(turn(({ state }) => [both(state).map(change), JSON.parse('')]))
    await turn(({ state }) => t.same(both(state), [value, value], `${change} is undone`))
    await turn(({ state }) => both(state).map(change))
    await move()
    await turn(({ state }) =>
      t.same([state.get('got'), state.get('kept')], [changed, changed], `${change} is saved`),
    )
  }
  await check([1, 2], (list) => list.push(3))
  await check([1, 2], (list) => list.pop())
  await check([2, 1], (list) => list.sort((a, b) => a - b))
  await check({ a: { b: 1 } }, (value) => value.a.b++)
  await check<{ a?: number }>({ a: 1 }, (value) => delete value.a)
  await check({ a: 1 }, (value) => Object.assign(value, { b: undefined }))
  await check(new Map([['a', [1]]]), (map) => map.get('a')!.push(2))
  await check(new Map([['a', 1]]), (map) => map.set('b', 2))
  await check({ in: new Set([1]) }, (value) => value.in.delete(1))
  await check(new Date(5), (date) => date.setTime(6))
  await check(Uint8Array.of(1, 2), (bytes) => (bytes[0] = 9))
  await check({ in: Float64Array.of(1, 2) }, (value) => (value.in[1] = 9))
  const shared = { n: 1 }
  await check(
    Array.from({ length: 50 }, () => [shared, shared]),
    (pairs) => pairs[7]![1]!.n++,
  )
})

t.test('a value stays part of the state after `set`', async (t) => {
  const { turn, move } = turnsOfWorker()
  let list: number[] = []
  await turn(({ state }) => state.set('list', [1]))
  await turn(({ state }) => {
    list = state.get('list') as number[]
    list.push(2)
    state.set('list', list)
  })
  await turn(() => list.push(3))
  await move()
  await turn(({ state }) => t.same(state.get('list'), [1, 2, 3]))
})

t.test('a value that `get` returns in the turn of its `set` is part of the state', async (t) => {
  const { turn, move } = turnsOfWorker()
  let list: number[] = []
  await turn(({ state }) => {
    if (!state.has('list')) state.set('list', [])
    list = state.get('list') as number[]
  })
  await turn(() => list.push(1))
  await move()
  await turn(({ state }) => t.same(state.get('list'), [1]))
})

t.test('a worker does not save what another changes in a value that both have set', async (t) => {
  const listOf = ({ state }: { state: { get(name: string): unknown } }) =>
    (state.get('settings') as { list: string[] }).list
  const settings = () => ({ text: 'x'.repeat(1_000), list: [] })
  const [flat, nested] = [settings(), settings()]
  for (const begin of [
    ({ state }) => state.set('settings', { ...nested }),
    ({ state }) => state.set('settings', flat).get('settings'),
  ] satisfies Parameters<ReturnType<typeof turnsOfWorker>['turn']>[0][]) {
    const [ann, bob] = [turnsOfWorker(), turnsOfWorker()]
    for (const { turn } of [ann, bob]) await turn(begin)
    await bob.turn(listOf)
    await ann.turn((self) => listOf(self).push('of Ann'))
    await bob.turn(listOf)
    await bob.move()
    await bob.turn((self) => t.same(listOf(self), []))
  }
})

t.test('a change in a large value that is read all the time moves with its worker', async (t) => {
  const { turn, move } = turnsOfWorker()
  const itemsOf = ({ state }: { state: { get(name: string): unknown } }) =>
    state.get('items') as { n: number }[]
  const items = Array.from({ length: 100_000 }, (_, n) => ({ n }))
  await turn(({ state }) => state.set('items', items))
  items[0]!.n = -1
  for (let i = 0; i < 300; i++) await turn((self) => itemsOf(self).length)
  await turn((self) => itemsOf(self)[5]!.n++)
  await move()
  await turn((self) => t.same([itemsOf(self)[0], itemsOf(self)[5]], [{ n: 0 }, { n: 6 }]))
})

t.test('a value that was passed to `set` is stored as it is at the end of the turn', async (t) => {
  const { turn } = turnsOfWorker()
  const own = [1]
  await turn(({ state }) => state.set('set', new Set('a')))
  await turn(({ state }) => {
    state.set('own', own).set('set', (state.get('set') as Set<string>).add('b'))
    own.push(2)
  })
  own.push(4)
  await turn(({ state }) => t.same([state.get('own'), state.get('set')], [[1, 2], new Set('ab')]))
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
