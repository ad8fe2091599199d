/** The bugs of the simulators name functions of the sources: a renamed function has to be renamed there, too. */
import t from 'tap'
import { BUGS, OUTAGE_BUGS } from './bugs.ts'
import { COPY_BUGS } from './copy-bugs.ts'
import { planted } from './find-bug.ts'
import { PLACEMENT_BUGS } from './placement-bugs.ts'
import { PUSH_BUGS } from './push-bugs.ts'

t.test('every bug changes a function that exists', async (t) => {
  for (const bug of [...BUGS, ...OUTAGE_BUGS, ...PLACEMENT_BUGS, ...PUSH_BUGS, ...COPY_BUGS]) {
    t.doesNotThrow(() => planted(bug), `${bug.file}: ${bug.name}`)
  }
})

t.test('each phase of a move has a bug', async (t) => {
  for (const phase of [
    'claim',
    'prepare',
    'copy',
    'fence',
    'commit',
    'switch',
    'clean',
    'rest',
    'deletion',
    'alarm',
    'database',
  ]) {
    t.ok(
      BUGS.some((bug) => bug.phase === phase),
      `there is a bug in ${phase}`,
    )
  }
})
