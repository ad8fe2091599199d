import { join } from 'node:path'
import t from 'tap'
import { importClass } from '../../src/host/worker/class-loader.ts'

t.test('a class with a method `sql` is refused', async (t) => {
  const folder = t.testdir({ 'own.mjs': 'export default class { fetch() {} sql() {} }' })
  await t.rejects(importClass('own', join(folder, 'own.mjs')), {
    code: 'ARIES_E_WORKER_FAILED',
    message: /own\.mjs: .* a member `sql`.* rename it$/,
  })
})
