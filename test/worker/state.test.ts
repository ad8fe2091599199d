import { inspect, isDeepStrictEqual } from 'node:util'
import { Packr } from 'msgpackr'
import t from 'tap'
import { randomInt, seededRandom } from '../../src/base/world.ts'
import {
  decodeSection,
  decodeValue,
  encodeSection,
  encodeValue,
  rankOf,
} from '../../src/worker/section.ts'
import { type ReplacedEntries, SectionState } from '../../src/worker/state.ts'

t.test('keeps all values that structured clone keeps', async (t) => {
  const match = /(?<name>\w+) (\d)/.exec('ann 5')
  const loop: unknown[] = [match]
  loop.push(loop)
  const values = {
    match,
    all: new Map([['all', new Set('a1b2'.matchAll(/[a-z](\d)/g))]]),
    holes: { list: Object.assign([undefined], { 2: 1 }), bytes: Uint8Array.of(1) },
    half: ['\ud800'],
    loop,
    parsed: JSON.parse('{ "a": [{ "__proto__": { "b": 1 } }] }') as unknown,
  }
  const old = new Packr({ structuredClone: true })
  for (const [name, value] of Object.entries(values)) {
    const bytes = encodeValue(value)
    t.ok(isDeepStrictEqual(decodeValue(bytes), structuredClone(value)), name)
    t.equal(typeof old.unpack(bytes), 'object', 'it can be read without the clone')
  }
  t.same(old.unpack(encodeValue(match)), ['ann 5', 'ann', '5'])
  const packed = Buffer.from(encodeValue(values.holes))
  ;(decodeValue(packed) as typeof values.holes).bytes[0] = 2
  t.same(decodeValue(packed), values.holes, 'a copy shares no memory with what it was read from')
  const views = [Uint8Array.of(1), Float64Array.of(1), new DataView(new ArrayBuffer(8)), match]
  t.ok(
    isDeepStrictEqual(decodeValue(encodeValue(views)), structuredClone(views)),
    'nor with others',
  )
})

t.test('errors are the same beside values that need a structured clone', async (t) => {
  class Point {}
  const match = /a/.exec('a')
  const far = new RangeError('too far', { cause: { match } })
  const own = Object.assign(new Error('half \ud800', { cause: far }), { name: 'OutOfStock' })
  const all = new AggregateError([far, new AggregateError([own], 'inner')], 'all')
  for (const value of [far, own, all]) {
    for (const other of [1, match, new Point()]) {
      const [copy] = decodeValue(encodeValue([value, other])) as [Error]
      // This shows the classes, stacks, causes and inner errors.
      t.equal(inspect(copy, { depth: 9 }), inspect(value, { depth: 9 }))
    }
  }
  const loop = new Error('loop')
  loop.cause = { errors: [loop] }
  const copy = decodeValue(encodeValue(loop)) as { cause: typeof loop.cause }
  t.equal((copy.cause as { errors: unknown[] }).errors[0], copy)
})

t.test('errors keep their text, their place and their cause', async (t) => {
  const cause = new RangeError('too far')
  const all = new AggregateError([cause], 'All promises were rejected')
  const own = Object.assign(new Error('no tea', { cause }), { name: 'OutOfStock' })
  for (const error of [all, own]) {
    const copy = decodeValue(encodeValue(error)) as AggregateError
    t.match(copy, { name: error.name, message: error.message, stack: error.stack })
    t.match(copy.cause ?? copy.errors[0], { name: 'RangeError', message: 'too far' })
    t.ok(copy instanceof Error && !Object.keys(copy).includes('stack'))
  }
  const packed = new Packr().pack(['OutOfStock', 'no tea'])
  const old = decodeValue(Buffer.concat([Buffer.from([0xd4, 0x65, 0]), packed])) as Error
  t.equal(old.stack, 'OutOfStock: no tea', 'not the place where it was read')
})

t.test('entries have the order of a Map, however their sections come back', async (t) => {
  const random = seededRandom(5)
  const names = ['zeta', 'm10', 'm9', 'alpha', 'b', 'ä', '😀', '__proto__', 'Z', '1']
  const model = new Map<string, unknown>()
  let state = new SectionState()
  for (let turn = 0; turn < 3_000; turn++) {
    const before = [...model]
    state.beginTurn()
    for (let i = randomInt(random, 5); i > 0; i--) {
      const name = names[randomInt(random, names.length)]!
      if (random.next() < 0.4) {
        t.equal(state.delete(name), model.delete(name))
      } else {
        state.set(name, { turn })
        model.set(name, { turn })
      }
    }
    if ([...state.keys()].join() !== [...model.keys()].join()) {
      t.same([...state.keys()], [...model.keys()], `during turn ${turn}`)
    }
    if (random.next() < 0.1) {
      state.rollBack()
      model.clear()
      for (const [name, value] of before) model.set(name, value)
    } else state.endTurn()
    if (random.next() < 0.1) {
      const shuffled = [...state.sections].map((section) => [random.next(), section] as const)
      state = new SectionState(shuffled.sort(([a], [b]) => a - b).map(([, section]) => section))
    }
    if ([...state.keys()].join() !== [...model.keys()].join()) {
      t.same([...state.entries()], [...model], `after turn ${turn}`)
    }
  }
  t.same([...state.entries()], [...model])
})

t.test('entries that were stored without an order have that of their names', async (t) => {
  const stored = ['b', 'c', 'a'].map((name) => [name, encodeSection(name, name)] as const)
  const state = new SectionState(stored)
  state.beginTurn()
  state.set('B', 1).set('b', 2)
  const { set } = state.endTurn()
  t.same([...state.keys()], ['a', 'b', 'c', 'B'])
  // Earlier versions read them in this way.
  t.same(
    set.map(({ value }) => decodeValue(value)),
    [1, 2],
  )
})

t.test('every kind of value can have a place in the order', async (t) => {
  const old = new Packr({ structuredClone: true })
  const self: Record<string, unknown> = { name: 'self' }
  self['again'] = self
  const twice = { a: 1 }
  const values = [0, -1.5, 'text', null, true, 10n, [], { a: 1 }, new Map([[1, new Set([2])]])]
  const all: unknown[] = [
    ...values,
    new Date(5),
    new Uint8Array([1]),
    [twice, twice],
    self,
    undefined,
  ]
  // Some need V8's own clone of them.
  all.push(/(?<word>a)/.exec('a'), 'half \ud800', new Error('no', { cause: 5 }))
  for (const value of all) {
    const section = encodeSection('a', value, 7)
    t.equal(rankOf(section), 7)
    t.equal(rankOf(encodeSection('a', value)), 0)
    t.same(decodeSection(section), value)
    t.same(old.unpack(section), old.unpack(encodeValue(value)), 'without the clone')
  }
})

t.test(
  'a kept value goes back with the turns that an outage undoes, and stays part of the state',
  async (t) => {
    const state = new SectionState()
    const turn = (code: () => unknown): ReplacedEntries => {
      const replaced: ReplacedEntries = []
      state.beginTurn()
      code()
      state.keepChanges()
      state.endTurn(undefined, replaced)
      return replaced
    }
    turn(() => state.set('list', [1]))
    const stored = [...state.sections]
    const list = state.get('list') as number[]
    state.restore(turn(() => list.push(2)))
    t.same(list, [1])
    turn(() => list.push(3))
    state.reset(stored)
    turn(() => list.push(4))
    t.same(new SectionState(state.sections).get('list'), [1, 4])
  },
)

t.test('a busy host stores a change in a large value with the turn that has got it', async (t) => {
  const state = new SectionState()
  const turn = (code: () => unknown, isRead = false): void => {
    state.beginTurn()
    code()
    state.keepChanges(isRead)
    state.endTurn()
  }
  const items = (of: SectionState) => of.get('items') as object[]
  turn(() =>
    state.set(
      'items',
      Array.from({ length: 20_000 }, (_, id) => ({ id })),
    ),
  )
  // The reads use up the time for comparisons.
  while (!state.isBehind) turn(() => items(state), true)
  turn(() => items(state).push({}))
  t.equal(items(new SectionState(state.sections)).length, 20_001)
})
