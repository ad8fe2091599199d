/** Names of workers, and keys that members make. */
import t from 'tap'
import { KEY_BYTES_MAX, parseWorkerId } from '../../src/base/identity.ts'
import { makeKey, prevailing, prevails } from '../../src/base/made-key.ts'

t.test('refuses invalid worker names', async (t) => {
  const bad = [
    '',
    'counter',
    '/a',
    'counter/',
    '1x/a',
    'co unter/a',
    'counter/%',
    'counter/%ff',
    'counter/%00',
    `counter/${'x'.repeat(KEY_BYTES_MAX + 1)}`,
    `counter/${'%C3%A4'.repeat(KEY_BYTES_MAX / 2 + 1)}`,
    `${'c'.repeat(64)}/a`,
  ]
  for (const text of bad) {
    t.throws(() => parseWorkerId(text), { code: 'ARIES_E_BAD_REQUEST' }, text.slice(0, 30))
  }
})

t.test('both parts of a cluster agree on which key prevails', async (t) => {
  const [old, young] = [makeKey(1_000), makeKey(2_000)]
  const rotated = makeKey(3_000, old)
  const again = makeKey(500, rotated)
  const given = 'a key of somebody else'
  const order = [again, rotated, given, old, young]
  for (const [i, key] of order.entries()) {
    for (const [j, other] of order.entries()) {
      if (i !== j) t.equal(prevails(key, other), i < j, `${i} and ${j}`)
    }
  }
  t.not(makeKey(1_000), old)
  t.equal(prevails(makeKey(9_000, given), given), true)
})

t.test('a member takes over only keys that prevail', async (t) => {
  const [old, young] = [makeKey(1_000), makeKey(2_000)]
  const rotated = makeKey(3_000, old)
  t.equal(prevailing([], [young, old]), young, 'it has none')
  t.equal(prevailing([young], [old]), old)
  t.equal(prevailing([young], [young, old]), old, 'the other one changes to it')
  t.equal(prevailing([young, old], [old]), undefined, 'it does so itself')
  t.equal(prevailing([rotated], [old, rotated]), undefined, 'a rotation ends')
  t.equal(prevailing([old], [young, rotated]), rotated)
  t.equal(prevailing([old], []), undefined)
})
