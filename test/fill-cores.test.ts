import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import { fillCores } from './fill-cores.ts'

const RUNS = 9
/** A run outlasts several looks at the cores. */
const TICKS = 20

async function fillWith(hasRoom: boolean): Promise<{ ended: number; mostAtOnce: number }> {
  let [begun, ended, mostAtOnce] = [0, 0, 0]
  const run = async (): Promise<void> => {
    mostAtOnce = Math.max(mostAtOnce, ++begun - ended)
    for (let tick = 0; tick < TICKS; tick++) await setImmediate()
    ended++
  }
  const runs = Array.from({ length: RUNS }, () => run)
  await fillCores(runs, { min: 2, max: 5 }, () => setImmediate(hasRoom))
  return { ended, mostAtOnce }
}

t.test('busy cores get the fewest files at a time, and all files run', async (t) => {
  t.same(await fillWith(false), { ended: RUNS, mostAtOnce: 2 })
})

t.test('idle cores get further files, up to the limit', async (t) => {
  t.same(await fillWith(true), { ended: RUNS, mostAtOnce: 5 })
})
