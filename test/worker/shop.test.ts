import { TestWorkers } from 'aries/testing'
import t from 'tap'
import Shop from '../../workers/shop.ts'

t.test('a shop places orders and knows its best customers', async (t) => {
  const shop = new TestWorkers({ shop: Shop }).get('shop', 'paris')
  const post = async (body: string): Promise<[number, unknown]> => {
    const response = await shop.fetch('/', { method: 'POST', body })
    return [response.status, await response.json()]
  }
  t.same(await post('{"who": "ann", "cents": 500}'), [201, { id: 1 }])
  t.same(await post('{"who": "bob", "cents": 700}'), [201, { id: 2 }])
  t.same(await post('{"who": "ann", "cents": 300}'), [201, { id: 3 }])
  t.same(await post('{"who": "ann"}'), [400, { error: 'who or cents is missing' }])
  t.same(await post('what?'), [400, { error: 'who or cents is missing' }])
  t.same(await (await shop.fetch('/')).json(), [
    { who: 'ann', cents: 800 },
    { who: 'bob', cents: 700 },
  ])
})
