import t from 'tap'
import { record, text } from '../../src/base/shapes.ts'

t.test('accepts a message when a library has added to Object.prototype', async (t) => {
  const isNamed = record({ name: text })
  Object.assign(Object.prototype, { extend() {} })
  const results = [isNamed({ name: 'a' }), isNamed({})]
  Reflect.deleteProperty(Object.prototype, 'extend')
  t.same(results, [true, false])
})
