import t from 'tap'
import { Dice } from '../search/search.ts'
import { violationsOf } from './checks.ts'
import { checkHistory, type FinalState, type Operation } from './history.ts'

type Short = [n: number, kind: 'w' | 'r', startMs: number, endMs: number, outcome: string]

function operation([n, kind, startMs, endMs, outcome]: Short): Operation {
  const value = Number(outcome)
  return {
    n,
    kind: kind === 'w' ? 'write' : 'read',
    safe: false,
    key: 'k',
    startMs,
    endMs,
    outcome: Number.isNaN(value) ? (outcome as 'failed' | 'unknown') : 'ok',
    value: Number.isNaN(value) ? 0 : value,
    answer: '',
  }
}

function faults(history: readonly Short[], value: number, list?: readonly number[]): string[] {
  const final = list ? { value, list } : { value }
  return checkHistory(history.map(operation), final).map((violation) => violation.what)
}

t.test('histories that one copy could have answered', async (t) => {
  t.strictSame(faults([], 0), [])
  const concurrent: Short[] = [
    [1, 'w', 0, 10, '2'],
    [2, 'w', 0, 10, '1'],
    [3, 'r', 5, 8, '0'],
    [4, 'r', 11, 12, '2'],
  ]
  t.strictSame(faults(concurrent, 2, [2, 1]), [], 'in either order while they overlap')
  const unknown: Short[] = [
    [1, 'w', 0, 10, 'unknown'],
    [2, 'w', 11, 12, '1'],
  ]
  t.strictSame(faults(unknown, 1, [2]), [], 'an unknown write that was not applied')
  t.strictSame(faults(unknown, 2, [2, 1]), [], 'an unknown write that was applied late')
  t.strictSame(faults([[1, 'w', 0, 9, 'failed']], 0, []), [], 'a refused write')
})

t.test('histories that no single copy could have answered', async (t) => {
  const once: Short[] = [
    [1, 'w', 0, 10, '1'],
    [2, 'w', 11, 12, '1'],
  ]
  t.match(faults(once, 1), [/1 answered twice/])
  t.match(faults([[1, 'w', 0, 1, '1']], 0, []), [/no place/, /only 0 is left/], 'a lost write')
  t.match(faults([[1, 'w', 0, 1, '1']], 2), [/the value is 2/], 'a write applied twice')
  t.match(faults([[1, 'w', 0, 1, 'unknown']], 2, [1, 1]), [/1 .* twice/, /the value is 2/])
  t.match(faults([[1, 'w', 0, 1, 'failed']], 1, [1]), [/refused, but/, /the value is 1/])
  const stale: Short[] = [
    [1, 'w', 0, 10, '1'],
    [2, 'r', 11, 12, '0'],
  ]
  t.match(faults(stale, 1), [/went back from 1/], 'a read of the past')
  const reordered: Short[] = [
    [1, 'w', 0, 1, '2'],
    [2, 'w', 2, 3, '1'],
  ]
  t.match(faults(reordered, 2, [2, 1]), [/went back from 2/], 'writes against time')
  const late: Short[] = [
    [1, 'w', 5, 6, 'unknown'],
    [2, 'r', 1, 2, '1'],
    [3, 'w', 0, 3, '2'],
  ]
  t.match(faults(late, 2, [1, 3]), [/went back from 2/], 'an unknown write before it was sent')
})

/** Tries every order. An unknown write has no end, and need not happen. */
function isPossible(rest: readonly Operation[], final: FinalState, state = 0): boolean {
  const known = rest.filter(({ outcome }) => outcome === 'ok')
  if (known.length === 0 && state === final.value) return true
  const firstEndMs = Math.min(...known.map(({ endMs }) => endMs))
  return rest.some(({ n, kind, startMs, outcome, value }, i) => {
    const after = kind === 'write' ? state + 1 : state
    if (startMs > firstEndMs || outcome === 'failed') return false
    if (outcome === 'ok' && value !== after) return false
    if (kind === 'write' && final.list && final.list[state] !== n) return false
    return isPossible(rest.toSpliced(i, 1), final, after)
  })
}

t.test('agrees with trying every order, on small histories of any kind', async (t) => {
  let good = 0
  for (let seed = 1; seed <= 10_000; seed++) {
    const dice = new Dice(seed)
    const history = Array.from({ length: 2 + dice.below(4) }, (_, n) => {
      const [kind, startMs] = [dice.pick(['w', 'w', 'r']), dice.below(8)]
      const outcome = dice.pick(['unknown', 'unknown', 'unknown', 'failed', '0', '1', '2', '3'])
      return operation([n, kind, startMs, startMs + dice.below(5), outcome])
    })
    const value = dice.below(4)
    const list = Array.from({ length: value }, () => dice.below(history.length))
    for (const final of [{ value }, { value, list }]) {
      const isGood = isPossible(history, final)
      if (isGood) good++
      if (isGood !== (checkHistory(history, final).length === 0)) t.fail(`seed ${seed}`)
    }
  }
  t.ok(good > 1_000, `${good} are good`)
})

t.test('a relaxed worker may lose only its last second, and only with its process', async (t) => {
  const lost = (pid: number, secondMs: number): string[] => {
    const writes = [operation([1, 'w', 0, 1, '1']), operation([2, 'w', secondMs, 5_000, '2'])]
    const history = writes.map((op) => ({ ...op, pid }))
    return violationsOf(history, { value: 0, list: [] }).map(({ what }) => what)
  }
  const noProcess = 2 ** 30
  t.strictSame(lost(noProcess, 900), [])
  t.strictSame(lost(noProcess, 1_100), ['lost more than the last second'])
  t.match(lost(process.pid, 900), [/no place/])
})
