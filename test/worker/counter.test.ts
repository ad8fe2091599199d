import { TestWorkers } from 'aries/testing'
import t from 'tap'
import Counter from '../../workers/counter.ts'

t.test('POST adds one, GET reads, anything else is refused', async (t) => {
  const counter = new TestWorkers({ counter: Counter }).get('counter', 'k')
  const ask = async (method: string): Promise<[number, unknown]> => {
    const response = await counter.fetch('/', { method })
    return [response.status, await response.json()]
  }
  t.same(await ask('GET'), [200, { key: 'k', value: 0, node: 'test' }])
  t.same(await ask('POST'), [200, { key: 'k', value: 1, node: 'test' }])
  t.same(await ask('POST'), [200, { key: 'k', value: 2, node: 'test' }])
  t.equal((await ask('PUT'))[0], 405)
  t.same(await ask('GET'), [200, { key: 'k', value: 2, node: 'test' }])
})
