import { mkdir, rename, rm, symlink, utimes, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { brotliCompressSync, brotliDecompressSync, gunzipSync, gzipSync } from 'node:zlib'
import t, { type Test } from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { until } from '../../helpers/until.ts'

const LARGE = 'a large file '.repeat(100_000)

async function site(t: Test): Promise<string> {
  const folder = t.testdir({
    'secret.txt': 'outside',
    public: {
      'index.html': '<h1>home</h1>',
      'app.js': 'let a',
      'app.js.br': brotliCompressSync('let a'),
      'old.css': 'new {}',
      'old.css.gz': 'old {}',
      'large.txt': LARGE,
      empty: '',
      '50%.txt': 'half',
      '.env': 'hidden',
      '.git': { config: 'hidden' },
      '.well-known': { 'security.txt': 'Contact:', '.x': 'hidden' },
      docs: { 'index.html': 'docs', 'a b.html': 'a b' },
      bare: {},
    },
  })
  const root = join(folder, 'public')
  await utimes(join(root, 'old.css.gz'), 1, 1)
  await symlink('../secret.txt', join(root, 'out.txt'))
  await symlink('..', join(root, 'up'))
  await symlink('docs', join(root, 'manual'))
  return root
}

async function started(routes: object[]) {
  const front = await sharedFront({ routes })
  const ask = (path: string, headers: Record<string, string> = {}, method = 'GET') =>
    front.ask(path, { headers, method })
  return { port: front.port, ask }
}

t.test('a folder: types, indexes, ranges, ETags', async (t) => {
  const files = await site(t)
  const { port, ask } = await started([{ path: '/site/*', files }])
  t.match(await ask('/site/'), {
    status: 200,
    text: '<h1>home</h1>',
    headers: { 'content-type': 'text/html; charset=utf-8', 'cache-control': 'no-cache' },
  })
  t.match(await ask('/site?a=b'), { status: 301, headers: { location: './site/?a=b' } })
  t.match(await ask('/site/docs?a'), { status: 301, headers: { location: './docs/?a' } })
  t.match(await ask('/site/docs/'), { text: 'docs' })
  t.match(await ask('/site/manual/a%20b.html'), { text: 'a b' }, 'a link within the folder')
  t.match(await ask('/site/50%25.txt'), { text: 'half' })
  t.match(await ask('/site/empty'), {
    status: 200,
    text: '',
    headers: { 'content-type': 'application/octet-stream', 'content-length': '0' },
  })
  t.match(await ask('/site/.well-known/security.txt'), { text: 'Contact:' })
  const { headers, text } = await ask('/site/large.txt')
  t.equal(text, LARGE)
  const etag = String(headers.etag)
  t.match(await ask('/site/large.txt', { 'if-none-match': etag }), { status: 304, text: '' })
  t.match(await ask('/site/large.txt', { range: 'bytes=2-6' }), {
    status: 206,
    text: 'large',
    headers: { 'content-range': `bytes 2-6/${LARGE.length}` },
  })
  t.match(await ask('/site/large.txt', { range: 'bytes=99999999-' }), { status: 416 })
  t.match(await ask('/site/large.txt', {}, 'HEAD'), {
    status: 200,
    text: '',
    headers: { 'content-length': String(LARGE.length) },
  })
  t.match(await ask('/site/large.txt', {}, 'DELETE'), {
    status: 405,
    headers: { allow: 'GET, HEAD' },
  })
  const http2 = session(t, port)
  t.match(await askHttp2(http2, { ':path': '/site/large.txt' }), { status: 200, body: LARGE })
})

t.test('nothing hidden or outside of the folder is served', async (t) => {
  const files = await site(t)
  const { ask } = await started([{ path: '/*', files }])
  const missing = { status: 404, text: /ARIES_E_NO_FILE/, headers: { 'x-request-id': String } }
  for (const path of [
    '/.env',
    '/%2eenv',
    '/.git/config',
    '/docs/.well-known/x',
    '/.well-known/.x',
    '/out.txt',
    '/up/secret.txt',
    '/bare/',
    '/app.js/',
    '/none',
    '/a%00b',
    '/%ff',
    '/docs%2Findex.html',
    '/docs%5Cindex.html',
    `/${'x'.repeat(5_000)}`,
  ]) {
    t.match(await ask(path), missing, path.slice(0, 50))
  }

  for (const path of ['/../secret.txt', '/docs/..%2f..%2fsecret.txt', '/..;/secret.txt']) {
    t.match((await ask(path)).text, /ARIES_E_(BAD_REQUEST|NO_FILE)/, path)
  }
  t.match(await ask('/docs/../../public/../secret.txt'), { status: 400 })
})

t.test('sends precompressed files to clients that accept them', async (t) => {
  const files = await site(t)
  const { ask } = await started([
    { path: '/packed/*', files, compress: {} },
    { path: '/*', files },
  ])
  const type = 'text/javascript; charset=utf-8'
  const small = await ask('/app.js', { 'accept-encoding': 'gzip, br' })
  t.match(small.headers, {
    'content-encoding': 'br',
    'content-type': type,
    vary: 'Accept-Encoding',
  })
  t.equal(String(brotliDecompressSync(small.bytes)), 'let a')
  const plain = await ask('/app.js', { 'accept-encoding': 'gzip' })
  t.match(plain, { text: 'let a', headers: { 'content-type': type, vary: 'Accept-Encoding' } })
  t.notSame(plain.headers.etag, small.headers.etag)
  t.match(
    await ask('/old.css', { 'accept-encoding': 'gzip' }),
    { text: 'new {}' },
    'an outdated one',
  )
  const older = Date.now() / 1_000 - 5
  for (const [name, text] of Object.entries({ 'edited.css': 'new {}', 'copied.css': 'old {}' })) {
    await writeFile(join(files, `${name}.gz`), gzipSync('old {}'))
    await utimes(join(files, `${name}.gz`), older, older)
    await writeFile(join(files, name), text)
  }
  const asked = { 'accept-encoding': 'gzip' }
  t.match(await ask('/edited.css', asked), { text: 'new {}' }, 'edited after the build')
  t.match(await ask('/copied.css', asked), { headers: { 'content-encoding': 'gzip' } })

  const headers = { 'accept-encoding': 'gzip' }
  const packed = await ask('/packed/large.txt', headers)
  t.match(packed.headers, { 'content-encoding': 'gzip', vary: 'Accept-Encoding' })
  t.equal(String(gunzipSync(packed.bytes)), LARGE)
  const known = { ...headers, 'if-none-match': String(packed.headers.etag) }
  t.match(await ask('/packed/large.txt', known), { status: 304 })
  t.match(await ask('/packed/large.txt', { ...headers, range: 'bytes=2-6' }), { text: 'large' })
})

t.test('an ETag depends on the content of a file, not only on its time', async (t) => {
  const files = await site(t)
  const { ask } = await started([
    { path: '/packed/*', files, compress: {} },
    { path: '/*', files },
  ])
  /** Like package managers and reproducible builds, which give all files one time. */
  const write = async (name: string, text: string) => {
    await writeFile(join(files, name), text)
    await utimes(join(files, name), 1, 1)
  }
  for (const length of [10, 100_000]) {
    const name = `version${length}.txt`
    await write(name, 'a'.repeat(length))
    const first = await ask(`/${name}`)
    const etag = String(first.headers.etag)
    t.match(etag, /^"/, 'a strong one')
    t.match(await ask(`/${name}`, { range: 'bytes=5-', 'if-range': etag }), { status: 206 })
    t.match(await ask(`/${name}`, { 'if-match': etag }), { status: 200 })
    t.match(await ask(`/${name}`, { 'if-match': '"b"' }), { status: 412 })
    const since = { 'if-modified-since': String(first.headers['last-modified']) }
    t.match(await ask(`/${name}`, since), { status: 304 })
    // Headers have whole seconds, and times of files are a little late.
    await until('a later time', () => Date.now() > Date.parse(since['if-modified-since']) + 1_100)
    await write(name, 'b'.repeat(length))
    await until('the new version', async () => (await ask(`/${name}`)).text.startsWith('b'))
    t.match(await ask(`/${name}`, { 'if-none-match': etag }), { status: 200 })
    t.match(await ask(`/${name}`, since), { status: 200 })
    t.match(await ask(`/${name}`, { range: 'bytes=5-', 'if-range': etag }), { status: 200 })
    await write(name, 'a'.repeat(length))
    await until('the first version', async () => (await ask(`/${name}`)).text.startsWith('a'))
    t.match(await ask(`/${name}`, { 'if-none-match': etag }), { status: 304 })
  }
})

t.test('finds a file at once after its release was replaced and deleted', async (t) => {
  const folder = t.testdir({
    old: { 'app.js': LARGE, 'app.js.gz': LARGE },
    next: { 'app.js': `${LARGE}next` },
    current: t.fixture('symlink', 'old'),
    swap: t.fixture('symlink', 'next'),
  })
  const { ask } = await started([{ path: '/*', files: join(folder, 'current') }])
  t.match(await ask('/app.js', { 'accept-encoding': 'gzip' }), { status: 200 })
  await rename(join(folder, 'swap'), join(folder, 'current'))
  await rm(join(folder, 'old'), { recursive: true })
  const { status, text } = await ask('/app.js', { 'accept-encoding': 'gzip' })
  t.equal(status, 200)
  t.ok(text.endsWith('next'))
})

t.test('an app with its own routes in the browser, and a deploy by a link', async (t) => {
  const files = await site(t)
  const parent = join(files, '..')
  await mkdir(join(parent, 'next'))
  await writeFile(join(parent, 'next', 'index.html'), 'next')
  await symlink('public', join(parent, 'current'))
  const { ask } = await started([
    { path: '/*', files: join(parent, 'current'), fallback: 'index.html' },
  ])
  const page = { accept: 'text/html,*/*' }
  t.match(await ask('/users/ann'), { status: 200, text: '<h1>home</h1>' })
  const vary = { vary: 'Accept' }
  const home = { status: 200, text: '<h1>home</h1>', headers: vary }
  t.match(await ask('/users/ann.smith', page), home)
  t.match(await ask('/missing.js'), { status: 404, headers: vary }, 'a script is no page')
  await writeFile(join(files, 'index.html'), 'edited')
  await until('the edited file', async () => (await ask('/')).text === 'edited')
  await symlink('next', join(parent, 'swap'))
  await rename(join(parent, 'swap'), join(parent, 'current'))
  await until('the new release', async () => (await ask('/users/ann')).text === 'next')
  await rm(join(parent, 'current'))
  await until('nothing', async () => (await ask('/')).status === 404)
})

t.test('pages without their ending', async (t) => {
  const files = t.testdir({
    'about.html': 'about',
    'blog.html': 'all posts',
    blog: { 'first.html': 'first post' },
    team: { 'index.html': 'team' },
    plain: 'plain',
    'plain.html': 'page',
    '.env.html': 'hidden',
  })
  const { ask } = await started([
    { path: '/exact/*', files },
    { path: '/*', files, extensions: ['html'], fallback: 'about.html' },
  ])
  const type = { 'content-type': 'text/html; charset=utf-8' }
  t.match(await ask('/about?a=b'), { status: 200, text: 'about', headers: type })
  t.match(await ask('/about.html'), { status: 200, text: 'about' })
  t.match(await ask('/blog'), { text: 'all posts' }, 'also beside a folder')
  t.match(await ask('/blog/first'), { text: 'first post' })
  t.match(await ask('/team'), { status: 301 })
  t.match(await ask('/plain'), { text: 'plain' }, 'the exact name comes first')
  t.match(await ask('/.env'), { status: 404 })
  t.match(await ask('/exact/about'), { status: 404 })
})

t.test('headers by the name of the file', async (t) => {
  const files = t.testdir({ 'index.html': 'home', 'APP.JS': 'let a', 'sw.js': '', 'a.model': 'a' })
  const fileHeaders = {
    '*.{js,css}': { 'Cache-Control': 'max-age=3600', 'X-Kind': 'code' },
    'sw.js': { 'cache-control': 'no-store' },
    '*.model': { 'Content-Type': 'model/own' },
  }
  const { ask } = await started([{ path: '/*', files, fallback: 'index.html', fileHeaders }])
  const code = { 'cache-control': 'max-age=3600', 'x-kind': 'code' }
  const { headers } = await ask('/APP.JS')
  t.match(headers, { ...code, 'content-type': 'text/javascript; charset=utf-8' })
  t.match(await ask('/APP.JS', { 'if-none-match': String(headers.etag) }), {
    status: 304,
    headers: code,
  })
  t.match((await ask('/sw.js')).headers, { ...code, 'cache-control': 'no-store' })
  t.match((await ask('/a.model')).headers, { 'content-type': 'model/own' })
  const refused = await ask('/APP.JS', { 'if-match': '"b"' })
  t.match(refused, { status: 412, headers: { 'cache-control': 'no-cache' } })
  t.match((await ask('/some/page')).headers, { 'cache-control': 'no-cache' })
})

t.test('lists a folder without an index', async (t) => {
  const files = await site(t)
  const bare = join(files, 'bare')
  await mkdir(join(bare, 'z'))
  for (const name of ['10.txt', '9.txt', '.hidden', 'a<b>&c: d?.txt']) {
    await writeFile(join(bare, name), 'text')
  }
  await symlink('../../secret.txt', join(bare, 'out.txt'))
  await symlink('../docs', join(bare, 'docs'))
  const { ask } = await started([
    { path: '/closed/*', files },
    { path: '/*', files, browse: true, fallback: 'index.html' },
  ])
  t.match(await ask('/'), { text: '<h1>home</h1>' })
  t.match(await ask('/bare'), { status: 301 })
  t.match(await ask('/closed/bare/'), { status: 404 })
  t.match(await ask('/up/'), { text: '<h1>home</h1>' }, 'a folder outside is not there')
  const json = await ask('/bare/', { accept: 'application/json' })
  t.match(json.headers, { 'content-type': 'application/json', vary: 'Accept' })
  const listed = JSON.parse(json.text) as { name: string; type: string; size?: number }[]
  t.same(
    listed.map(({ name, type, size }) => [name, type, size]),
    [
      ['docs', 'directory', undefined],
      ['z', 'directory', undefined],
      ['9.txt', 'file', 4],
      ['10.txt', 'file', 4],
      ['a<b>&c: d?.txt', 'file', 4],
    ],
  )
  const { text } = await ask('/bare/', { accept: 'text/html,*/*' })
  t.match(text, '<a href="../">')
  t.match(text, '<a href="./z/">z/</a>')
  const [, link = ''] = /href="([^"]*)">a&#60;b&#62;&#38;c: d\?\.txt</.exec(text) ?? []
  t.match(await ask(`/bare/${link}`), { status: 200, text: 'text' })
  t.match(await ask('/bare/', {}, 'HEAD'), { status: 200, text: '' })
})
