import t from 'tap'
import { findAll } from './find-bug.ts'
import { PLACEMENT_BUGS } from './placement-bugs.ts'

// Some are found after hundreds of seeds.
const timeout = 3_600_000
t.setTimeout(timeout)

t.test('the simulation finds every bug', { timeout }, async (t) => {
  await findAll(t, PLACEMENT_BUGS, {
    area: 'placement',
    report: /^(?:join|skew|antagonist|hog|burst): /,
  })
})
