/** Timers of Durable Objects. */
import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { setTimeout as setObjectTimeout } from '../../src/cloudflare/http/external.ts'
import { inObject, move } from './in-object.ts'

t.test('a timer rings in the object that has set it, and not after that has moved', async (t) => {
  const rang: string[] = []
  const start = (name: string): Promise<unknown> =>
    inObject(name, ({ storage }) => {
      setObjectTimeout(() => {
        storage.kv.put('rang', true)
        rang.push(name)
      }, 20)
    })
  await start('moves')
  await move('moves')
  // On a busy machine, it may have rung before the move.
  rang.length = 0
  await start('stays')
  while (rang.length === 0) await sleep(5)
  t.same(rang, ['stays'])
  t.equal(await inObject('stays', ({ storage }) => storage.kv.get('rang')), true)
})
