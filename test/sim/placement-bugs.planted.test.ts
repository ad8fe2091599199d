import t from 'tap'
import { findAll } from './find-bug.ts'
import { PLACEMENT_BUGS } from './placement-bugs.ts'

// Seconds each, more on a busy machine.
t.setTimeout(300_000)

t.test('the simulation finds every bug', async (t) => {
  await findAll(t, PLACEMENT_BUGS, {
    area: 'placement',
    report: /^(?:join|skew|antagonist|hog|burst): /,
  })
})
