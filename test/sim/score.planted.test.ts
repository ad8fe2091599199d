/** `npm run score` passes equal code, and lists a worse heuristic in each of its areas. */
import t from 'tap'
import type { Area } from '../simulator/score/situation.ts'
import type { Bug } from './find-bug.ts'
import { scoreRepository } from './score-repository.ts'

const timeout = 600_000
t.setTimeout(timeout)

/** None of them makes a simulation throw, so only the scores can show them. */
const WORSENINGS: Record<Area, Bug & { readonly situation: string; readonly seeds?: number }> = {
  overload: {
    name: 'a hot key is not told apart from the others',
    situation: 'hot keys',
    file: 'front/overload/latency-gate.ts',
    in: 'LatencyGate.enter',
    instead: '(original, request, wasSent) => original({ ...request, key: undefined }, wasSent)',
  },
  targets: {
    name: 'the queue of a server counts by its root',
    situation: 'sizes',
    file: 'placement/request-chooser.ts',
    in: 'RequestChooser.#queueCost',
    instead: '(original, ...args) => Math.sqrt(original(...args))',
  },
  rebalancing: {
    name: 'no worker moves for balance',
    situation: 'skew',
    seeds: 5,
    file: 'placement/rebalance.ts',
    in: 'proposeMoves',
    instead: '() => []',
  },
  sickness: {
    name: 'bad work counts a twentieth',
    situation: 'disk',
    seeds: 5,
    file: 'sickness/compare.ts',
    in: 'compare',
    instead: `(original, ...args) => {
      const finding = original(...args)
      return finding && { ...finding, excess: finding.excess / 20 }
    }`,
  },
  trials: {
    name: 'a trial needs twice the evidence',
    situation: 'fails for a tenth of the keys',
    file: 'base/evidence.ts',
    in: 'surprise',
    instead: '(original, ...args) => original(...args) / 2',
  },
}

for (const [area, bug] of Object.entries(WORSENINGS)) {
  t.test(`${area}: ${bug.name}`, { timeout }, async (t) => {
    const title = `${area}: ${bug.situation}`
    const repository = scoreRepository(t)
    const equal = await repository.score('--area', area, '--seeds', '5', title)
    t.match(equal, { code: 0, output: /^Scores: ([1-9]\d*)\. Equal on every seed: \1\./m })
    repository.plant(bug)
    const seeds = `${bug.seeds ?? 15}`
    const { code, output } = await repository.score('--area', area, '--seeds', seeds, title)
    for (const line of output.match(/^worse: .*/gm) ?? []) t.comment(line)
    t.match(output, new RegExp(`^worse: ${title}: `, 'm'))
    t.equal(code, 1)
  })
}
