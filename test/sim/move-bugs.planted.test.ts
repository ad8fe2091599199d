import t from 'tap'
import { BUGS } from './bugs.ts'
import { findAll } from './find-bug.ts'

// Some are found after a hundred seeds and more: seconds, minutes on a busy machine.
t.setTimeout(900_000)

t.test('the simulation finds every bug', async (t) => {
  await findAll(t, BUGS, { area: 'move', report: /^I\d+ / })
})

t.test('the simulation finds a wrong release', async (t) => {
  const bug = {
    name: 'nothing wakes a released worker for its alarm',
    file: 'node/ownership/releases.ts',
    in: 'Releases.#forget',
    instead: `async (original, host) =>
      (await original(host)).map((release) => ({ ...release, wakeMs: undefined }))`,
    seeds: 60,
  }
  await findAll(t, [bug], { area: 'release', report: /^I8 / })
})
