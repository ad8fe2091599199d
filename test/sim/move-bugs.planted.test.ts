import t from 'tap'
import { BUGS } from './bugs.ts'
import { findAll } from './find-bug.ts'

// Some are found after a hundred seeds and more: seconds, minutes on a busy machine.
t.setTimeout(900_000)

t.test('the simulation finds every bug', async (t) => {
  await findAll(t, BUGS, { area: 'move', report: /^I\d+ / })
})

t.test('the simulation finds a release that a request overtakes', async (t) => {
  const bug = {
    name: 'a node opens a worker under the epoch that it is releasing',
    file: 'node/processes/open-workers.ts',
    in: 'OpenWorkers.retireEpoch',
    instead: '() => undefined',
    seeds: 60,
  }
  await findAll(t, [bug], { area: 'release', report: /^I\d+ / })
})
