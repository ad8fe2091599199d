import t from 'tap'
import { NO_TOKENS } from '../../src/base/keys.ts'
import { realWorld } from '../../src/base/world.ts'
import { rehearse } from '../../src/host/rehearsal.ts'
import type { CommitResult, Store } from '../../src/store/store.ts'
import { setupOf } from '../helpers/host-in-process.ts'
import { log } from '../helpers/log.ts'
import { storeOf } from '../helpers/store.ts'

t.test('a host rehearses with the real store, and nothing is left of it', async (t) => {
  const store = await storeOf(t)
  const incarnation = await store.register('n1', 60_000)
  // Somebody has a class of that name.
  const id = { class: 'rehearsal', key: '0' }
  await store.claim({ id, fromEpoch: 0, node: 'n1', incarnation, host: 1, mode: 'takeover' })

  const results: CommitResult[] = []
  let loads = 0
  const watched: Pick<Store, 'load' | 'commit'> = {
    load: (...args) => {
      loads++
      return store.load(...args)
    },
    commit: async (...args) => {
      const given = await store.commit(...args)
      results.push(...given)
      return given
    },
  }
  const setup = { ...setupOf('n1', incarnation), tokens: { ...NO_TOKENS, tokens: ['a token'] } }
  await rehearse({ store: watched as Store, clock: realWorld.clock, log }, setup)
  t.equal(loads, 20)
  t.equal(results.length, 100, 'each request was a turn')
  t.ok(results.every((result) => result === 'fenced'))
  t.match(await store.owner(id), { epoch: 1, seq: 0 })
  t.equal(await store.owner({ ...id, key: '1' }), undefined)
})
