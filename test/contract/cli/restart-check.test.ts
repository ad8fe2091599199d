import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import t from 'tap'
import { aries, MAIN } from '../../helpers/aries.ts'
import { startFront } from '../../helpers/front.ts'

t.test('`aries restart` asks the installed version, and not the running one', async (t) => {
  const main = join(t.testdir(), 'bin.mjs')
  const install = (first: string): void =>
    writeFileSync(main, `${first}\nawait import(${JSON.stringify(pathToFileURL(MAIN))})`)
  install('')
  const front = await startFront(t, { routes: [{ path: '/', respond: { status: 200 } }] }, { main })
  const restart = (...more: string[]) => aries(['restart', 'f1', '--admin', front.admin, ...more])
  const { pid } = await front.status()

  t.match(await restart('--dry-run'), { code: 0, stderr: /nothing speaks against a restart of f1/ })

  const error = { code: 'ARIES_E_CONFIG', message: 'aries.yaml:3:1: is unsafe' }
  install(`console.error('${JSON.stringify({ error })}'); process.exit(78)`)
  t.match(await restart(), {
    code: 78,
    stderr: /nothing was restarted, because f1 would not start again: aries.yaml:3:1: is unsafe/,
  })

  install('process.exit(2)')
  t.match(await restart('--dry-run'), { code: 0 }, 'a version that knows no such check')
  t.match(await front.status(), { pid })

  t.match(await aries(['check', '--member', 'front', '--config', front.configFile]), {
    code: 0,
    stdout: /is valid for a front/,
  })
})
