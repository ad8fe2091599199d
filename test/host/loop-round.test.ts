/** A host that has more requests than CPU time. */

import { setImmediate as nextRound } from 'node:timers/promises'
import t from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { OpenWorker } from '../../src/host/worker/open-worker.ts'
import { Worker } from '../../src/worker/index.ts'
import { config, workerDeps } from './worker-deps.ts'

class Idle extends Worker {
  fetch(): Response {
    return new Response()
  }
}

/** Gives each letter of `keys` a request at once. Returns the turns of each round of the event loop. */
async function roundsOf(keys: string, turnMs: number): Promise<string[]> {
  let nowMs = 1
  let ran = ''
  const clock = { ...realWorld.clock, nowMs: () => nowMs }
  const deps = workerDeps(Idle, clock, async () => [])
  Object.defineProperty(deps.committer.readLease, 'fresh', { value: true })
  const state = { node: 'n', epoch: 1, seq: 0, version: 0, config }
  const open = (key: string): OpenWorker =>
    new OpenWorker(deps, { ...state, id: { class: 'c', key }, sections: new Map() })
  const workers = new Map(Array.from(new Set(keys), (key) => [key, open(key)]))
  for (const [arrivedMs, key] of Array.from(keys).entries()) {
    workers.get(key)!.offer({
      arrivedMs,
      abandoned: false,
      inOutage: 'refused',
      run: () => {
        nowMs += turnMs
        ran += key
      },
      succeed: () => undefined,
      fail: (error) => t.error(error),
      moved: () => undefined,
    })
  }
  const rounds: string[] = []
  while (ran !== '') {
    rounds.push(ran)
    ran = ''
    await nextRound()
  }
  return rounds
}

t.test('the event loop handles other events between the turns of many workers', async (t) => {
  t.same(await roundsOf('abcdefg', 20), ['abc', 'def', 'g'])
  t.same(await roundsOf('abcdefg', 1), ['abcdefg'], 'short turns do not wait')
})

t.test('the oldest request goes first, and a worker gets one slice of each round', async (t) => {
  t.same(await roundsOf('aabacab', 100), Array.from('aabacab'))
  t.same(await roundsOf('aaaaaab', 20), ['aaa', 'ab', 'a', 'a'])
})
