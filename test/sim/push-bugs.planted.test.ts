import t from 'tap'
import { findAll } from './find-bug.ts'
import { PUSH_BUGS } from './push-bugs.ts'

const timeout = 1_800_000
t.setTimeout(timeout)

t.test('the simulation of pushes finds every bug', { timeout }, async (t) => {
  await findAll(t, PUSH_BUGS, { area: 'pushes', report: /^P\d+ /, seedsMax: 1_000 })
})
