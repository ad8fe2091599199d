import t from 'tap'
import { record, text } from '../../src/base/shapes.ts'

t.test('what a library adds to Object.prototype is no field of a message', async (t) => {
  const isNamed = record({ name: text })
  Object.assign(Object.prototype, { extend() {} })
  const results = [isNamed({ name: 'a' }), isNamed({})]
  Reflect.deleteProperty(Object.prototype, 'extend')
  t.same(results, [true, false])
})
