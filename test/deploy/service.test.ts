/** What the `aries` command of the Debian package adds. `package.ts` tries the package itself. */
import { mkdtempSync, realpathSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { units } from '../../src/packaging/units.ts'
import { startAries } from '../helpers/aries.ts'
import { writeFiles } from '../helpers/write-files.ts'

const config = (listener: string): string => `listeners: [{ http: "${listener}" }]
routes: [{ path: /*, respond: {} }]
`

// In the repository, commands would find the configuration of the demo.
const folder = realpathSync(mkdtempSync(join(tmpdir(), 'aries-service-')))
t.teardown(() => rmSync(folder, { recursive: true }))
writeFiles(folder, {
  'etc/aries.yaml': config(`\${LISTEN}`),
  'etc/environment': 'LISTEN=127.0.0.1:8080\n',
  'project/aries.yaml': config(`\${LISTEN}`),
})
const service = join(folder, 'etc/aries.yaml')
const aries = (cwd: string, ...args: string[]) =>
  startAries(args, { cwd: join(folder, cwd), env: { ARIES_SERVICE_CONFIG: service } }).ended

t.test(
  'outside a project, commands use the configuration and variables of the service',
  async (t) => {
    const { code, stdout, stderr } = await aries('.', 'check', '--json')
    t.equal(code, 0, stderr)
    t.equal(JSON.parse(stdout).file, service)
  },
)

t.test('a project comes first, and gets no variables of the service', async (t) => {
  t.match(await aries('project', 'check'), { code: 78, stderr: /LISTEN/ })
})

t.test('aries dev does not start the cluster of the service', async (t) => {
  t.match(await aries('.', 'dev'), { code: 78, stderr: /there is neither/ })
})

t.test('the units of the package name only its own files', async (t) => {
  for (const [name, text] of Object.entries(units())) {
    t.notMatch(text, /\/srv\/|\/usr\/bin\/node/, name)
    if (name.endsWith('.service'))
      t.match(text, /^ExecStart=(\/usr\/bin\/aries |\/bin\/sh \/usr\/lib\/aries\/)/m, name)
  }
})
