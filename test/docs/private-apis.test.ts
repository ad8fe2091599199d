import { execFileSync } from 'node:child_process'
import { globSync } from 'node:fs'
import t from 'tap'
import { ROOT, read } from './pages.ts'

const page = read('docs/internals/private-apis.md')
const PRIVATE =
  /\b(_handle|_parent|_receiver|_unrefTimer|_resolveFilename|setFlagsFromString|binding\.call)\b/

t.test('the page names each file that uses a private API', async (t) => {
  const users = globSync('src/**/*.ts', { cwd: ROOT }).filter((file) => PRIVATE.test(read(file)))
  t.same(
    users.filter((file) => !page.includes(file)),
    [],
  )
})

t.test('V8 knows the flags', async (t) => {
  const known = execFileSync(process.execPath, ['--v8-options'], { encoding: 'utf8' })
  for (const [, flag] of page.matchAll(/`--(?:no-)?([\w-]+)`/g))
    t.ok(known.includes(`--${flag} (`), flag!)
})
