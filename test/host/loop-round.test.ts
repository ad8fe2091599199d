/** A host that has more requests than CPU time. */
import { setImmediate as nextRound } from 'node:timers/promises'
import t from 'tap'
import { realWorld } from '../../src/base/world.ts'
import { resolveClasses } from '../../src/config/schema/classes.ts'
import { hostSchema } from '../../src/config/schema/members.ts'
import { OpenWorker } from '../../src/host/worker/open-worker.ts'
import { openDatabase } from '../../src/host/worker/sql/worker-database.ts'
import { Committer } from '../../src/host/worker/turns/committer.ts'
import { ActiveWorkers, HostWork } from '../../src/host/worker/turns/meter.ts'
import { Worker } from '../../src/worker/index.ts'
import { log } from '../helpers/log.ts'

const config = resolveClasses(new Map([['c', 'c']]), hostSchema.parse({}), {}).get('c')!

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
  const store = { commit: async () => [], owner: async () => undefined }
  const committer = new Committer({ store, log, clock }, { node: 'n', incarnation: 1 })
  Object.defineProperty(committer.readLease, 'fresh', { value: true })
  const deps = {
    workerClass: Idle,
    openDatabase,
    committer,
    clock,
    log,
    work: new HostWork(),
    afterTurns: new Set<never>(),
    active: new ActiveWorkers(),
    call: () => Promise.reject(new Error('nobody is there')),
    list: async () => [],
    onDropped: () => undefined,
    onDeleted: () => undefined,
  }
  const state = { node: 'n', epoch: 1, seq: 0, version: 0, config, freezeState: true }
  const open = (key: string): OpenWorker =>
    new OpenWorker(deps, { ...state, id: { class: 'c', key }, sections: new Map() })
  const workers = new Map(Array.from(new Set(keys), (key) => [key, open(key)]))
  for (const [arrivedMs, key] of Array.from(keys).entries()) {
    workers.get(key)!.offer({
      arrivedMs,
      abandoned: false,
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
