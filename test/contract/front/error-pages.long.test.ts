import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { askHttp2, session } from '../../helpers/http2.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

t.test('browsers get the error pages of the route, other clients get errors as JSON', async (t) => {
  const folder = t.testdir({
    'missing.html': '<p>no such page',
    'down.html': '<p>{status} {reason} {requestId} {else}',
    files: { a: 'a' },
  })
  const origin = await serve(t, (req, res) => {
    const status = Number(req.url?.slice(1)) || 200
    res.writeHead(status, { 'set-cookie': 'a=b', 'retry-after': '7', etag: '"x"' })
    res.end(`own ${status}`)
  })
  const upstreams = [origin.url]
  const errorPages = { 404: join(folder, 'missing.html'), '5xx': join(folder, 'down.html') }
  const front = await sharedFront({
    routes: [
      { path: '/down', upstreams: [CLOSED_URL], errorPages, cors: { origins: ['*'] } },
      { path: '/files/*', files: join(folder, 'files'), errorPages },
      { path: '/gone', respond: { status: 404, body: 'gone' }, errorPages },
      {
        path: '/none',
        respond: { status: 404, body: 'none' },
        errorPages: { 404: '/none/x.html' },
      },
      { path: '/*', upstreams, errorPages },
    ],
  })
  const ask = (path: string, accept = 'text/html,*/*;q=0.8', id = 'id-1') =>
    front.ask(path, { headers: { accept, 'x-request-id': id } })
  const html = { 'content-type': 'text/html; charset=utf-8' }
  t.match(await ask('/500'), {
    status: 500,
    headers: { ...html, 'set-cookie': 'a=b', 'retry-after': '7' },
    text: '<p>500 Internal Server Error id-1 {else}',
  })
  t.notOk((await ask('/500')).headers.etag)
  t.match(await ask('/500', '*/*'), { status: 500, text: 'own 500' })
  t.match(await ask('/404'), { status: 404, text: '<p>no such page' })
  t.match(await ask('/403'), { status: 403, text: 'own 403' })
  t.match(await ask('/200'), { status: 200, text: 'own 200' })
  t.match(await ask('/down', undefined, '<b>'), {
    status: 502,
    headers: { ...html, 'x-request-id': '<b>', 'access-control-allow-origin': '*' },
    text: '<p>502 Bad Gateway &#60;b&#62; {else}',
  })
  t.match(await ask('/down', 'application/json'), { text: /ARIES_E_/ })
  t.match(await ask('/files/b'), {
    status: 404,
    headers: { 'x-request-id': 'id-1' },
    text: '<p>no such page',
  })
  for (const path of ['/500', '/404', '/down', '/files/b', '/gone']) {
    for (const accept of ['text/html', '*/*']) {
      t.match((await ask(path, accept)).headers, { vary: 'Accept' }, `${path} for ${accept}`)
    }
  }
  t.notOk('vary' in (await ask('/403')).headers)
  t.notOk('vary' in (await ask('/none')).headers)
  t.match(await ask('/files/a'), { status: 200, text: 'a' })
  t.match(await ask('/gone'), { text: '<p>no such page' })
  t.match(await ask('/none'), { text: 'none' }, 'a page that does not exist')
  const http2 = session(t, front.port)
  t.match(await askHttp2(http2, { ':path': '/404', accept: 'text/html' }), {
    status: 404,
    body: '<p>no such page',
  })
  await writeFile(join(folder, 'missing.html'), 'changed')
  await until('the changed page', async () => (await ask('/404')).text === 'changed')
})
