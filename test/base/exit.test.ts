import { execFileSync } from 'node:child_process'
import t from 'tap'

const MODULE = new URL('../../src/base/child-process.ts', import.meta.url).href

t.test('the Node that ends a process with waiting threads finds its libraries', (t) => {
  const script = `import { exitDespiteThreads } from '${MODULE}'
process.execve = (_file, _args, env) => console.log(JSON.stringify(env))
exitDespiteThreads(0)`
  const env = { ...process.env, LD_LIBRARY_PATH: `${process.env['LD_LIBRARY_PATH'] ?? ''}:/libs` }
  const printed = execFileSync(process.execPath, ['--input-type=module', '-e', script], { env })
  t.equal(JSON.parse(String(printed)).LD_LIBRARY_PATH, env.LD_LIBRARY_PATH)
  t.end()
})
