import t from 'tap'
import { BUGS } from './bugs.ts'
import { findAll } from './find-bug.ts'

// Some are found after a hundred seeds and more: seconds, minutes on a busy machine.
t.setTimeout(900_000)

t.test('the simulation finds every bug', async (t) => {
  await findAll(t, BUGS, { area: 'move', report: /^I\d+ / })
})
