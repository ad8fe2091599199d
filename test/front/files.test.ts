import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, realpathSync, rmSync, symlinkSync } from 'node:fs'
import type { IncomingHttpHeaders } from 'node:http'
import { join } from 'node:path'
import t from 'tap'
import { answerTo } from '../../src/base/file-conditions.ts'
import { FileFinder } from '../../src/front/files/file-finder.ts'
import { acceptedCodings } from '../../src/route/codings.ts'
import { LEAVE_ROOT, publicFolder } from '../helpers/other-user.ts'
import { until } from '../helpers/until.ts'

const MODULE = new URL('../../src/front/files/missing-files.ts', import.meta.url).href

/** What a front finds as a user whom the modes of files stop. */
function foundBy(routes: readonly object[], file = '/config/aries.yaml'): unknown {
  const script = `import { missingFiles } from '${MODULE}'
${LEAVE_ROOT}
console.log(JSON.stringify(await missingFiles(${JSON.stringify({ routes, file })})))`
  const args = ['--input-type=module', '-e', script]
  return JSON.parse(String(execFileSync(process.execPath, args)))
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

t.test('files that the process cannot read get 404', (t) => {
  const folder = publicFolder(t, 'closed.txt', 'app.js', 'app.js.gz')
  for (const name of ['closed.txt', 'app.js.gz']) chmodSync(join(folder, name), 0)
  const finder = new URL('../../src/front/files/file-finder.ts', import.meta.url)
  const code = `
    import { FileFinder } from '${finder}'
    ${LEAVE_ROOT}
    const finder = new FileFinder({ files: '${folder}', index: 'index.html' })
    const found = await Promise.all(['/closed.txt', '/app.js'].map((name) => finder.find(name)))
    console.log(found.map((file) => file?.compressed.size))`
  const { stdout } = spawnSync(process.execPath, ['--input-type=module', '--eval', code])
  t.equal(String(stdout), '[ undefined, 0 ]\n')
  t.end()
})

t.test(
  'the files of a pushed release stay cached, but not those of its linked folders',
  async (t) => {
    const folder = realpathSync(publicFolder(t, 'releases/a/app.js', 'uploads/photo.png'))
    const root = join(folder, 'releases/a')
    const links = [join(root, 'uploads')]
    symlinkSync(join(folder, 'uploads'), links[0]!)
    const pushed = { root, links, keptFolder: folder, routes: [], keepAssetsMs: 0 }
    const finder = new FileFinder({ files: root, index: 'index.html' }, pushed)
    for (const name of ['/app.js', '/uploads/photo.png']) {
      t.ok(await finder.find(name))
      rmSync(join(root, name))
    }
    await until(
      'the upload is gone',
      async () => !(await finder.find('/uploads/photo.png')),
      20_000,
    )
    t.ok(await finder.find('/app.js'))
    t.equal(finder.cacheMsOf(join(folder, 'releases/ab/app.js')), 1_000, 'nor the assets of others')
  },
)

t.test('answers conditions and ranges', (t) => {
  const version = { etag: '"a"', modifiedMs: Date.UTC(2026, 0, 2) + 345, bytes: 10 }
  const [before, same, after] = [1, 2, 3].map((day) =>
    new Date(Date.UTC(2026, 0, day)).toUTCString(),
  )
  const cases: [IncomingHttpHeaders, number, object?][] = [
    [{}, 200],
    [{ 'if-none-match': '"b", W/"a"' }, 304],
    [{ 'if-none-match': '*' }, 304],
    [{ 'if-none-match': '"b"', 'if-modified-since': same }, 200],
    [{ 'if-none-match': '"a"', 'cache-control': 'no-cache' }, 304],
    [{ 'if-modified-since': before }, 200],
    [{ 'if-modified-since': same }, 304],
    [{ 'if-modified-since': after }, 304],
    [{ 'if-modified-since': 'yesterday' }, 200],
    [{ 'if-match': '"a"', 'if-none-match': '"a"' }, 304],
    [{ 'if-match': 'W/"a"' }, 412],
    [{ 'if-match': '*', 'if-unmodified-since': before }, 200],
    [{ 'if-unmodified-since': before }, 412],
    [{ 'if-unmodified-since': same }, 200],
    [{ range: 'bytes=2-3' }, 206, { start: 2, end: 3 }],
    [{ range: 'bytes=-3' }, 206, { start: 7, end: 9 }],
    [{ range: 'bytes=8-99' }, 206, { start: 8, end: 9 }],
    [{ range: 'bytes=10-' }, 416],
    [{ range: 'bytes=3-2' }, 200],
    [{ range: 'lines=2-3' }, 200],
    [{ range: 'bytes=0-1,4-5' }, 200],
    [{ range: 'bytes=2-3', 'if-range': '"a"' }, 206],
    [{ range: 'bytes=2-3', 'if-range': 'W/"a"' }, 200],
    [{ range: 'bytes=2-3', 'if-range': before }, 200],
    [{ range: 'bytes=2-3', 'if-range': same }, 206],
    [{ range: 'bytes=2-3', 'if-range': after }, 200],
    [{ range: 'bytes=2-3', 'if-none-match': '"a"' }, 304],
  ]
  for (const [asked, status, part] of cases) {
    const answer = answerTo((name) => asked[name] as string | undefined, version)
    t.match(answer, part === undefined ? { status } : { status, part }, JSON.stringify(asked))
  }
  t.end()
})

t.test('orders the codings that a client accepts', async (t) => {
  t.same(acceptedCodings('gzip, deflate, br, zstd'), ['br', 'zstd', 'gzip'])
  t.same(acceptedCodings('br;q=0.5, gzip;q=1.0, zstd;q=0'), ['gzip', 'br'])
  t.same(acceptedCodings('*'), ['br', 'zstd', 'gzip'])
  t.same(acceptedCodings('identity, gzip;q=0.5'), [])
  t.same(acceptedCodings('x-gzip'), ['gzip'])
  t.same(acceptedCodings('gzip;q=x'), [])
  t.same(acceptedCodings(undefined), [])
})
