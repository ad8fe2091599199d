import t from 'tap'
import { Renumbering } from '../../src/store/drivers/postgres/renumber.ts'
import { PostgresStore } from '../../src/store/drivers/postgres/store.ts'
import { log } from '../helpers/log.ts'

t.test('with one connection, a worker with many old versions is not set apart', async (t) => {
  t.capture(Renumbering.prototype, 'hasManyVersions', () => true)
  const answers = [1, 2].map((connectionsMax) => {
    // Nothing here makes the store connect.
    const init = { url: 'postgres://aries@127.0.0.1/aries', description: 'the store' }
    const store = new PostgresStore({ log, connectionsMax }, init)
    t.teardown(() => store.close())
    return store.hasManyVersions({ class: 'counter', key: 'popular' })
  })
  t.same(answers, [false, true])
})
