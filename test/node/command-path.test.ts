import { dirname } from 'node:path'
import t from 'tap'
import { commandEnvironment } from '../../src/node/commands/environment.ts'

t.test('a PATH in `env` comes before the packages and the Node of Aries', async (t) => {
  const { PATH } = commandEnvironment({}, { name: 'web', cwd: '/app', env: { PATH: '/own/bin' } })
  t.equal(PATH, `/own/bin:/app/node_modules/.bin:${dirname(process.execPath)}`)
})
