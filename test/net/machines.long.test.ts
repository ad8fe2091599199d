import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import t from 'tap'
import { mayMakeMachines } from '../helpers/machines.ts'

const FIXTURE = fileURLToPath(new URL('./fixtures/encrypted.ts', import.meta.url))

t.test(
  'nothing that members on different machines tell each other can be read between them',
  { skip: !mayMakeMachines() && 'needs network namespaces' },
  async (t) => {
    const { NODE_OPTIONS: _options, ...env } = process.env
    for (const folders of [[], [t.testdir()]]) {
      const args = [FIXTURE, ...folders]
      const { stdout } = await promisify(execFile)(process.execPath, args, { env })
      const expected = {
        answers: [200],
        isSaved: true,
        read: [],
        plain: { error: { code: 'ARIES_E_UNAUTHORIZED', message: /refuses plain connections/ } },
        links: ['encrypted', 'encrypted', 'encrypted'],
      }
      t.match(JSON.parse(stdout), expected, folders.length === 0 ? 'by a key' : 'by certificates')
    }
  },
)
