/** Asks all shards of a front what they send to some copies. */
import type { Clock } from '../../base/world.ts'
import type { CopyWork } from '../../wire/copies.ts'
import { addAnswers } from '../../wire/traffic.ts'
import { addTurns, noTurns } from '../../wire/trial.ts'

/** A blocked shard must not keep the other shards from learning new copies. */
const ANSWER_MS = 1_000

type Counts = Record<string, CopyWork>

/** `isComplete`: all shards have answered. */
export async function sumOfShards(
  answers: readonly Promise<Counts>[],
  clock: Clock,
): Promise<{ work: Counts; isComplete: boolean }> {
  const late = Promise.withResolvers<undefined>()
  const timer = clock.after(ANSWER_MS, () => late.resolve(undefined))
  const all = await Promise.all(
    answers.map((answer) => Promise.race([answer.catch(() => undefined), late.promise])),
  )
  timer.cancel()
  const work: Counts = {}
  for (const [id, more] of all.flatMap((counts) => Object.entries(counts ?? {}))) {
    const sum = work[id] ?? { running: 0, long: 0, turns: noTurns() }
    addTurns(sum.turns, more.turns)
    work[id] = {
      begun: (sum.begun ?? 0) + (more.begun ?? 0),
      open: (sum.open ?? 0) + (more.open ?? 0),
      running: sum.running + more.running,
      long: sum.long + more.long,
      turns: sum.turns,
      hasAnswered: sum.hasAnswered === true || more.hasAnswered === true,
      movingMs: Math.max(sum.movingMs ?? 0, more.movingMs ?? 0),
      answers: addAnswers(sum.answers, more.answers),
    }
  }
  return { work, isComplete: !all.includes(undefined) }
}
