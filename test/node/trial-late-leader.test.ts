import t from 'tap'
import { Course } from '../../src/node/deploy/course.ts'
import { EMPTY_REPORT, type NodeReport, type Stage, type TrialInfo } from '../../src/wire/trial.ts'

const reportOf = (node: string, stage: Stage): NodeReport => ({
  ...EMPTY_REPORT,
  node,
  follows: { leader: 'n1', term: 3, stage },
  reached: stage,
})

for (const [own, other] of [
  ['share', 'undone'],
  ['undoing', 'undone'],
  ['undoing', 'accepted'],
  ['accepted', 'undone'],
] as const) {
  t.test(`a leader that returns in the stage ${own} ends a trial that is ${other}`, async (t) => {
    let info: TrialInfo = {
      id: 'trial',
      leader: 'n1',
      term: 3,
      nodes: ['n1', 'n2'],
      lostNodes: [],
      generation: 2,
      durationMs: 1_000,
      stage: own,
      isOver: false,
      leftMs: 0,
      comparisons: [],
      unseen: [],
      staying: { count: 0, names: [] },
      migrated: [],
    }
    const course = new Course(info)
    for (let nowMs = 0; nowMs < 20_000; nowMs += 500)
      info = course.round([reportOf('n1', info.stage), reportOf('n2', other)], [], nowMs).info
    t.ok(info.isOver)
  })
}
