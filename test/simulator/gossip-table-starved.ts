import { Starvation } from './gossip-starvation.ts'
import type { TableRow } from './gossip-table-row.ts'

const MEMBERS = 24
const RUN_MS = 60_000
const SCENES = [
  { starved: 0, waitMs: 0 },
  { starved: 1, waitMs: 40 },
  { starved: 1, waitMs: 150 },
  { starved: 18, waitMs: 100 },
  { starved: 24, waitMs: 10 },
  { starved: 24, waitMs: 40 },
  { starved: 24, waitMs: 150 },
] as const

/** Measures what members that lack CPU time are accused of, and how long it takes to find a frozen one among them. */
export function* starvedRows(): Generator<TableRow> {
  for (const { starved, waitMs } of SCENES) {
    const scene = new Starvation({ members: MEMBERS, starved, waitMs, seed: 1 })
    const { suspicions, verdicts } = scene.run(RUN_MS)
    const foundMs = scene.freeze(MEMBERS).toFixed(0)
    yield {
      name: `starved: local, ${starved} of ${MEMBERS} members wait ${waitMs} ms for a core, ${RUN_MS / 1_000} s`,
      measured: `${suspicions} false suspicions, ${verdicts} false verdicts; a frozen one is found after ${foundMs} ms`,
      asked: '',
      ok: true,
    }
  }
}
