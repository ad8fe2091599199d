import { execFileSync } from 'node:child_process'
import { chmodSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { cleanEnv } from '../cli/aries.ts'
import { LEAVE_ROOT, publicFolder } from '../helpers/other-user.ts'

const MODULE = new URL('../../src/front/files/missing-files.ts', import.meta.url).href

/** What a front finds as a user whom the modes of files stop. */
function foundBy(routes: readonly object[], file = '/config/aries.yaml'): unknown {
  const script = `import { missingFiles } from '${MODULE}'
${LEAVE_ROOT}
console.log(JSON.stringify(missingFiles(${JSON.stringify({ routes, file })})))`
  const args = ['--input-type=module', '-e', script]
  return JSON.parse(String(execFileSync(process.execPath, args, { env: cleanEnv() })))
}

t.test('names files that exist but cannot be read', (t) => {
  const folder = publicFolder(t, 'closed/index.html', 'open/down.html')
  const [open, closed] = [join(folder, 'open'), join(folder, 'closed')]
  const page = join(open, 'down.html')
  const routes = [
    { path: '/a/*', files: closed },
    { path: '/b/*', files: open, errorPages: { 404: page } },
    { path: '/c/*', files: open, errorPages: { 404: join(closed, 'index.html') } },
  ]
  t.same(foundBy(routes), [])
  for (const path of [closed, page]) chmodSync(path, 0)
  t.same(foundBy(routes), [
    `routes[0] (/a/*): this user cannot read ${closed}`,
    `routes[1] (/b/*): this user cannot read ${page}`,
    `routes[2] (/c/*): this user cannot read ${join(closed, 'index.html')}`,
  ])
  for (const path of [closed, page]) chmodSync(path, 0o700)
  t.end()
})

t.test('a path that begins at the folder of the project is corrected', (t) => {
  const folder = publicFolder(t, 'config/aries.yaml', 'public/index.html')
  const files = join(folder, 'config/public')
  t.same(foundBy([{ path: '/*', files }], join(folder, 'config/aries.yaml')), [
    `routes[0] (/*): there is no folder ${files}; paths begin at the folder of the configuration: write \`../public\``,
  ])
  t.end()
})
