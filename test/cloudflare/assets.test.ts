/** The files of a project are served as Cloudflare serves them. The expected answers are those of `wrangler dev`. */
import { symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import t, { type Test } from 'tap'
import { Assets } from '../../src/cloudflare/assets/assets.ts'
import { parseHeaders, parseRedirects } from '../../src/cloudflare/assets/rules.ts'
import type { AssetSettings, CloudflareProject } from '../../src/cloudflare/wrangler/project.ts'
import { type Files, writeFiles } from '../helpers/write-files.ts'

const PAGES = ['index', 'page', 'both', 'both/index', 'folder/index', '404', 'deep/404', 'a b']
const FILES: Files = {
  ...Object.fromEntries(PAGES.map((name) => [`${name}.html`, name])),
  'a.txt': 'text',
  '@at.js': '',
  '.env': 'SECRET=1',
  '.well-known/a.txt': 'known',
}

function assets(
  t: Test,
  settings: Partial<AssetSettings> = {},
  files: Files = FILES,
  hasCode = true,
): Assets {
  const directory = writeFiles(join(t.testdir({}), 'public'), files)
  const all: AssetSettings = {
    directory,
    binding: 'ASSETS',
    html: 'auto-trailing-slash',
    notFound: 'none',
    workerFirst: false,
    ...settings,
  }
  const compatibility = { date: '2026-06-01', flags: [] }
  return new Assets(all, {
    bundle: { main: hasCode ? '/main.js' : undefined },
    compatibility,
  } as unknown as CloudflareProject)
}

function request(path: string, init?: RequestInit): Request {
  return new Request(`http://site.example${path}`, init)
}

/** The text of the file, `status address` of a redirect, or `worker`. */
async function answer(assets: Assets, path: string, init?: RequestInit): Promise<string> {
  const response = await assets.answer(request(path, init))
  if (!response) return 'worker'
  const location = response.headers.get('location')
  if (location !== null) return `${response.status} ${location}`
  return response.status === 200 ? response.text() : `${response.status} ${await response.text()}`
}

const ADDRESSES = `
                 | auto-trailing-slash | force-trailing-slash | drop-trailing-slash | none
/                | index               | index                | index               | worker
/index           | 307 /               | 307 /                | 307 /               | worker
/index.html      | 307 /               | 307 /                | 307 /               | index
/page            | page                | 307 /page/           | page                | worker
/page/           | 307 /page           | page                 | 307 /page           | worker
/page.html       | 307 /page           | 307 /page/           | 307 /page           | page
/page/index.html | 307 /page           | 307 /page/           | 307 /page           | worker
/both            | both                | 307 /both/           | both                | worker
/both/           | both/index          | both/index           | 307 /both           | worker
/both.html       | 307 /both           | both                 | 307 /both           | both
/both/index.html | 307 /both/          | 307 /both/           | both/index          | both/index
/folder          | 307 /folder/        | 307 /folder/         | folder/index        | worker
/folder/         | folder/index        | folder/index         | 307 /folder         | worker
/folder/index    | 307 /folder/        | 307 /folder/         | 307 /folder         | worker
/folder.html     | 307 /folder/        | 307 /folder/         | 307 /folder         | worker
/none            | worker              | worker               | worker              | worker
`

t.test('redirects each page to its one address', async (t) => {
  const [[, ...modes] = [], ...rows] = ADDRESSES.trimEnd()
    .split('\n')
    .slice(1)
    .map((line) => line.split('|').map((cell) => cell.trim()))
  for (const [i, html] of modes.entries()) {
    const served = assets(t, { html: html as AssetSettings['html'] })
    for (const [path = '', ...answers] of rows) {
      t.equal(await answer(served, path), answers[i], `${html}: ${path}`)
    }
  }
})

t.test('only the files of the folder are served', async (t) => {
  const files = { ...FILES, '.assetsignore': '*.map\n!kept.map\n/ignored/\n# comment' }
  const more = { 'a.map': '', 'kept.map': 'kept', 'ignored/a.txt': '', 'x/ignored/a.txt': 'x' }
  const served = assets(t, { notFound: '404-page' }, { ...files, ...more, _headers: '' })
  const outside = join(t.testdirName, 'outside.txt')
  writeFileSync(outside, 'outside')
  symlinkSync(outside, join(t.testdirName, 'public/link.txt'))
  const hidden = [
    '/.env',
    '/..%2foutside.txt',
    '/folder/%2e%2e%2f%2e%2e%2foutside.txt',
    '/link.txt',
  ]
  hidden.push(
    '/a.map',
    '/ignored/a.txt',
    '/ignored//a.txt',
    '/.assetsignore',
    '/_headers',
    '/a.txt%00',
    '/%zz',
    '/page/x',
  )
  for (const path of hidden) t.equal(await answer(served, path), 'worker', path)
  t.equal(await answer(served, '/kept.map'), 'kept')
  t.equal(await answer(served, '/x/ignored/a.txt'), 'x')
  t.equal(await answer(served, '/.well-known/a.txt'), 'known')
  t.equal(await answer(served, '/a%20b'), 'a b')
  t.equal(await answer(served, '//a.txt?b=c'), '307 /a.txt?b=c')
  t.equal(await answer(served, '/@at.js'), '307 /%40at.js')
})

t.test('an untidy or garbled .assetsignore hides its files, and no others', async (t) => {
  const forms = {
    spaces: '  köln.txt\t\n',
    'joined files': '\ufeffa\r\n\ufeffköln.txt',
    'mixed line ends': 'a\nb\rköln.txt',
    'Windows-1252': Buffer.from('köln.txt\n!k\xfcln.txt', 'latin1'),
    'UTF-16 without a mark': Buffer.from('a\r\nköln.txt\r\n', 'utf16le'),
  }
  for (const [name, content] of Object.entries(forms)) {
    const served = assets(t, {}, { 'köln.txt': '', 'a.txt': 'text', '.assetsignore': content })
    t.equal(await answer(served, '/k%C3%B6ln.txt'), 'worker', name)
    t.equal(await answer(served, '/a.txt'), 'text', name)
  }
})

t.test('the project handles requests without a file, as its settings say', async (t) => {
  const page = { headers: { 'sec-fetch-mode': 'navigate' } }
  const spa = { notFound: 'single-page-application' } as const
  t.equal(await answer(assets(t, spa), '/none'), 'worker')
  t.equal(await answer(assets(t, spa), '/none', page), 'index')
  t.equal(await answer(assets(t, spa, FILES, false), '/none'), 'index')
  t.equal(await answer(assets(t, { notFound: '404-page' }), '/deep/x/y', page), '404 deep/404')
  t.equal(await answer(assets(t, { notFound: '404-page' }), '/x', page), '404 404')
  t.equal(await answer(assets(t, {}, FILES, false), '/none'), '404 ')
  t.equal(await answer(assets(t), '/page', { method: 'POST' }), '405 ')
  t.equal(await answer(assets(t), '/none', { method: 'POST' }), 'worker')
  t.equal(await answer(assets(t, { workerFirst: true }), '/page'), 'worker')
  const some = assets(t, { ...spa, workerFirst: ['/api/*', '/page', '!/api/docs/*'] })
  t.equal(await answer(some, '/api/x'), 'worker')
  t.equal(await answer(some, '/page'), 'worker')
  t.equal(await answer(some, '/api/docs/x'), 'index')
  t.equal(await answer(some, '/none'), 'index')
  t.equal(await (await assets(t, spa).fetch(request('/none'))).text(), 'index')
})

t.test('applies _headers and _redirects', async (t) => {
  const rules = {
    _headers: `# comment
/*
  X-All: a
/a.*
  x-all: b
  ! ETag
  Cache-Control: max-age=5
/folder/:name
  X-Name: :name
https://other.example/*
  X-Other: 1`,
    _redirects: `/old /page
/moved/* /folder/:splat 301
/:a/to/:b /folder/:b?a=:a 308
/away https://other.example/x
/shown /page 200
/shown/* /none/:splat 200
/loop/* /index.html 200 # leads to itself`,
  }
  const served = assets(t, {}, { ...FILES, ...rules })
  const headers = async (path: string): Promise<Record<string, string>> => {
    return Object.fromEntries((await served.answer(request(path)))!.headers)
  }
  t.same(await headers('/a.txt'), {
    'cache-control': 'max-age=5',
    'content-length': '4',
    'content-type': 'text/plain; charset=utf-8',
    'x-all': 'a, b',
  })
  t.match(await headers('/folder/index'), { location: '/folder/', 'x-all': 'a', 'x-name': 'index' })
  const answers = {
    '/old?a=b': '302 /page?a=b',
    '/moved/x/y': '301 /folder/x/y',
    '/1/to/2?c=d': '308 /folder/2?a=1',
    '/away?a=b': '302 https://other.example/x?a=b',
    '/shown': 'page',
    '/shown/x': '404 ',
    '/loop/x': 'worker',
  }
  for (const [path, expected] of Object.entries(answers))
    t.equal(await answer(served, path), expected)
})

t.test('lines that have no effect are named', async (t) => {
  const headers = parseHeaders('X-A: b\n/a\n  X-B\n/*/*\n  X-C: d')
  t.same(
    headers.mistakes.map(({ line }) => line),
    [1, 3, 4],
  )
  const wrong = ['/a', 'a /b', '/a b', '/a /b 404', '/a https://b.example 200', '/* /index.html']
  const redirects = parseRedirects([...wrong, '/:a/:a /b', '/c /d'].join('\n'), true)
  t.equal(redirects.mistakes.length, 7)
  t.equal(redirects.rules.length, 1)
})

t.test('answers conditional and range requests', async (t) => {
  const large = 'x'.repeat(300_000)
  const served = assets(t, {}, { ...FILES, 'large.txt': large })
  const ask = async (path: string, headers: Record<string, string> = {}, method = 'GET') => {
    const response = (await served.answer(request(path, { headers, method })))!
    return { response, body: await response.text() }
  }
  for (const path of ['/a.txt', '/large.txt']) {
    const { response, body } = await ask(path)
    t.equal(response.headers.get('cache-control'), 'public, max-age=0, must-revalidate')
    const etag = response.headers.get('etag')!
    t.match((await ask(path, { 'if-none-match': `"x", W/${etag}` })).response, { status: 304 })
    const part = await ask(path, { range: 'bytes=1-2' })
    t.match(part, { response: { status: 206 }, body: body.slice(1, 3) })
    t.equal(part.response.headers.get('content-range'), `bytes 1-2/${body.length}`)
    t.match(await ask(path, { range: 'bytes=900000-' }), { response: { status: 416 }, body: '' })
    const head = await ask(path, {}, 'HEAD')
    t.equal(head.response.headers.get('content-length'), String(body.length))
    t.equal(head.body, '')
  }
  t.equal((await ask('/large.txt')).body, large)
})

t.test('rules are read as editors save them, and have paths in any script', async (t) => {
  const saved = Buffer.from('\ufeff/köln /東京 301\r\n', 'utf16le')
  t.equal(await answer(assets(t, {}, { _redirects: saved }), '/köln'), '301 /%E6%9D%B1%E4%BA%AC')
  t.match(parseRedirects('/a /k\ufffdln', true), {
    rules: { length: 0 },
    mistakes: [{ words: /UTF-8/ }],
  })
})
