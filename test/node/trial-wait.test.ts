import t from 'tap'
import { Participant } from '../../src/node/deploy/participant.ts'

t.test('a node in a trial reports its wait for responses also while probes move', async (t) => {
  const counts = { done: 0 }
  let isWaiting = false
  const participant = new Participant(
    { mover: { counts } } as never,
    { node: 'n1', hasStoreTrouble: () => false, isWaiting: () => isWaiting } as never,
    { info: { leader: 'n1', term: 1, stage: 'share' } } as never,
  )
  const waitsAfter = (moves: number): boolean => {
    counts.done += moves
    return participant.report().isWaiting === true
  }
  t.notOk(waitsAfter(0))
  isWaiting = true
  t.notOk(waitsAfter(5), 'its other workers are still moving')
  t.ok(waitsAfter(0))
  t.ok(waitsAfter(1), 'the move of a probe would otherwise restart the warm-up')
  isWaiting = false
  t.notOk(waitsAfter(0), 'the responses have ended')
  isWaiting = true
  t.notOk(waitsAfter(5), 'the next stage begins with its own moves')
})
