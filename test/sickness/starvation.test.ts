import t from 'tap'
import { isComputing } from '../../src/sickness/starvation.ts'

t.test('a fifth of a core explains late rounds only under a small quota', async (t) => {
  t.ok(isComputing(0.2, 0.25))
  t.notOk(isComputing(0.2, 4))
  t.notOk(isComputing(0.2))
})

t.test('a tiny quota never explains late rounds, and half a core always does', async (t) => {
  t.notOk(isComputing(0.05, 0.05))
  t.ok(isComputing(0.5, 64))
})
