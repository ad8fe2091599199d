/** The search "once": see docs/internals/searches.md. */
import type { Search } from '../search.ts'
import { type Case, draw, smaller } from './cases.ts'
import { Play } from './play.ts'
import { Rig } from './rig.ts'

/** Workers of earlier cases leave their replies in the store, and so in every backup. */
const CASES_OF_A_RIG = 30

export const search: Search<Case> = {
  name: 'once',
  lanes: 1,
  draw,
  smaller,
  async open({ checkout, signal }) {
    const rigs = new Map<Case['store'], { rig: Rig; cases: number }>()
    return {
      async run(one) {
        const { store } = one
        const used = rigs.get(store) ?? { rig: new Rig(checkout), cases: 0 }
        rigs.set(store, used)
        if (used.cases++ === 0) await used.rig.start(store)
        const outcome = await new Play(used.rig, `${used.cases}`).run(one, signal)
        // What a fault has left behind must not count for the next case.
        if (outcome.isStuck || used.cases === CASES_OF_A_RIG) {
          rigs.delete(store)
          await used.rig.stop()
        }
        return outcome
      },
      async close() {
        await Promise.all([...rigs.values()].map(({ rig }) => rig.stop()))
      },
    }
  },
}
