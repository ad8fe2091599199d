import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { CLOSED_URL, serve } from '../../helpers/servers.ts'
import { hash } from './logins.ts'

t.test('redirects of upstreams lead to where clients find them', async (t) => {
  const origin = await serve(t, (req, res) => {
    const { searchParams } = new URL(req.url!, 'http://x')
    for (const [name, value] of searchParams) res.setHeader(name, value)
    res.writeHead(searchParams.has('location') ? 302 : 200).end()
  })
  const own = origin.url
  const upstreams = [own]
  const started = await sharedFront({
    routes: [
      { path: '/up', methods: ['POST', 'GET'], upstreams, rewrite: '/internal/uploads' },
      { path: '/up/*', methods: ['PATCH'], upstreams, rewrite: '/internal/uploads/*' },
      {
        path: '/buy/*',
        host: 'shop.test',
        upstreams: ['http://localhost:8080'],
        rewrite: '/*',
        health: { kind: 'none' },
      },
      { path: '/app/*', upstreams, rewrite: '/*' },
      { path: '/t/:tenant/v2/*', upstreams, rewrite: '/v1/:tenant/*' },
      { path: '/o/:org/*', upstreams, rewrite: '/*', upstreamHost: 'old.test' },
      { path: '/one', upstreams, rewrite: '/index' },
      { path: '/plain/*', upstreams },
    ],
  })
  const { port } = started
  const front = `127.0.0.1:${port}`
  const ask = async (path: string, name: string, value: string) => {
    const query = new URLSearchParams({ [name]: value })
    return (await started.ask(`${path}?${query}`)).headers[name]
  }
  const cases: [path: string, sent: string, got: string][] = [
    // To what is no path of the front, or is the upstream by its own name.
    ['/app/x', '/login?a=/b#deps', '/app/login?a=/b#deps'],
    ['/app/x', `${own}/login`, '/app/login'],
    ['/app/x', own, '/app/'],
    ['/app/x', `${own}//evil.test/x`, '/app/evil.test/x'],
    ['/app/x', `http://${front}/login`, `http://${front}/app/login`],
    ['/app/x', '/:about', '/app/:about'],
    ['/t/me/v2/x', '/v1/you/y', '/t/you/v2/y'],
    ['/o/acme/x', 'http://old.test/y', '/o/acme/y'],
    ['/o/acme', 'http://old.test/y', '/o/acme/y'],
    ['/o/acme/x', 'https://old.test/y', 'https://127.0.0.1/o/acme/y'],
    ['/one', '/index?again', '/one?again'],
    ['/plain/x', `${own}/plain/y`, '/plain/y'],
    // By another route.
    ['/plain/x', `${own}/other`, '/app/other'],
    ['/t/me/v2/x', '/elsewhere', '/app/elsewhere'],
    ['/up', '/internal/uploads/7', '/up/7'],
    ['/up', `${own}/internal/uploads/7`, '/up/7'],
    ['/up', `http://${front}/internal/uploads/7`, `http://${front}/up/7`],
    ['/app/x', 'http://localhost:8080/cart?a', `http://shop.test:${port}/buy/cart?a`],
    // The organization is unknown there.
    ['/app/x', 'http://old.test/y', 'http://old.test/y'],
    // Clients can follow these.
    ['/app/x', '/app/login', '/app/login'],
    ['/app/x', '/plain/login', '/plain/login'],
    ['/app/x', 'login', 'login'],
    ['/app/x', 'https://other.test/login', 'https://other.test/login'],
    ['/app/x', '//other.test/login', '//other.test/login'],
    ['/app/x', 'http://localhost/cart', 'http://localhost/cart'],
  ]
  for (const [path, sent, got] of cases) t.equal(await ask(path, 'location', sent), got, sent)
  t.equal(await ask('/app/x', 'content-location', '/x.en'), '/app/x.en')
  t.equal(await ask('/app/x', 'refresh', '5; url=/next'), '5; url=/app/next')
  t.equal(await ask('/app/x', 'refresh', '5'), '5')
  t.equal(
    await ask('/app/x', 'link', `<${own}/a?n=2>; rel="next", <https://cdn.test/>; rel=preconnect`),
    '</app/a?n=2>; rel="next", <https://cdn.test/>; rel=preconnect',
  )
})

t.test('redirects keep clients at their upstream and at TLS', async (t) => {
  const origin = await serve(t, (req, res) => {
    res.writeHead(201, { location: String(req.headers['x-to'] ?? '/') }).end()
  })
  const upstreams = [origin.url]
  const front = await sharedFront({
    front: { trustedProxies: ['127.0.0.1'] },
    routes: [
      { path: '/up', upstreams, rewrite: '/internal/uploads' },
      { path: '/up/*', upstreams, rewrite: '/internal/uploads/*' },
      { path: '/app/*', upstreams, rewrite: '/*' },
      { path: '/*', respond: { body: 'the site' } },
    ],
  })
  const cases: [path: string, sent: string, got: string][] = [
    ['/up', 'https://a.test/internal/uploads/7', 'https://a.test/up/7'],
    ['/up', 'http://a.test/internal/uploads/7', 'https://a.test/up/7'],
    ['/up', '/internal/uploads/7', '/up/7'],
    ['/app/x', '/login', '/login'],
    ['/app/x', 'http://a.test/login', 'https://a.test/login'],
    ['/app/x', 'http://b.test/login', 'http://b.test/login'],
    // Would be an endless loop.
    ['/app/x', 'http://a.test/app/x', 'http://a.test/app/x'],
  ]
  const headers = { host: 'a.test', 'x-forwarded-proto': 'https' }
  for (const [path, sent, got] of cases) {
    const answer = await front.ask(path, { headers: { ...headers, 'x-to': sent } })
    t.equal(answer.headers['location'], got, `${path} to ${sent}`)
  }
})

t.test('WebDAV servers get the URLs that they know', async (t) => {
  const origin = await serve(t, (req, res) => {
    const { destination, if: condition } = req.headers
    res.end(JSON.stringify({ destination, condition }))
  })
  const own = origin.url
  const upstreams = [own]
  const other = [CLOSED_URL]
  const front = await sharedFront({
    front: { trustedProxies: ['127.0.0.1'] },
    routes: [
      { path: '/dav/locked/*', upstreams, rewrite: '/locked/*', deny: ['10.0.0.1'] },
      { path: '/dav/*', upstreams, rewrite: '/files/*' },
      { path: '/inner/*', upstreams, rewrite: '/*', upstreamHost: 'dav.internal:81', public: true },
      { path: '/any/*', upstreams, rewrite: '/*', upstreamHost: 'upstream', public: true },
      {
        path: '/own/*',
        upstreams,
        requestHeaders: { set: { destination: '{header:destination}' } },
      },
      { path: '/other/*', upstreams: other },
      { path: '/*', upstreams, public: true },
    ],
  })
  const ask = async (path: string, sent: Record<string, string>, method: string) => {
    const headers = { host: 'a.test', 'x-forwarded-proto': 'https', ...sent }
    const { status, text } = await front.ask(path, { method, headers })
    return { status, ...JSON.parse(text) }
  }
  const cases: [path: string, sent: string, got: string][] = [
    ['/dav/a', 'https://a.test/dav/b%20%C3%A4?x', 'http://a.test/files/b%20%C3%A4?x'],
    ['/dav/a', '/dav/b', 'http://a.test/files/b'],
    ['/dav/a', 'https://a.test/b', 'http://a.test/b'],
    ['/a', 'https://a.test/dav/b', 'http://a.test/files/b'],
    ['/inner/a', 'https://a.test/inner/b', 'http://dav.internal:81/b'],
    ['/any/a', 'https://a.test/any/b', '/b'],
    ['/dav/a', 'https://b.test/dav/b', 'https://b.test/dav/b'],
    ['/own/a', 'https://a.test/own/b', 'https://a.test/own/b'],
  ]
  for (const [path, sent, got] of cases) {
    t.match(await ask(path, { destination: sent }, 'MOVE'), { destination: got }, sent)
  }
  const locks =
    '<https://a.test/dav/b> (<urn:uuid:1> ["x"]) <https://a.test/other/c> (<urn:uuid:2>)'
  t.match(await ask('/dav/a', { if: locks }, 'DELETE'), {
    condition:
      '<http://a.test/files/b> (<urn:uuid:1> ["x"]) <https://a.test/other/c> (<urn:uuid:2>)',
  })
  const guarded = ['https://a.test/other/b', '/dav/locked/b', '/dav/Locked/b']
  // For servers that read only the path.
  guarded.push('https://b.test/dav/locked/b', 'dav/locked/b', '//dav/locked/b', 'x:/dav/locked/b')
  for (const destination of guarded) {
    const refused = { status: 502, error: { code: 'ARIES_E_DESTINATION' } }
    t.match(await ask('/dav/a', { destination }, 'COPY'), refused, destination)
  }
  t.match(await ask('/dav/a', { destination: '/x/..%2Fb' }, 'COPY'), { status: 400 })
})

t.test('a Destination by the path of the upstream needs the same login', async (t) => {
  const origin = await serve(t, (req, res) => res.end(req.headers.destination))
  const upstreams = [origin.url]
  const routes = [
    { path: '/dav/locked/*', upstreams, rewrite: '/files/locked/*', deny: ['127.0.0.1'] },
    { path: '/dav/*', upstreams, rewrite: '/files/*' },
  ]
  const front = await sharedFront({ routes })
  const copy = async (destination: string) =>
    (await front.ask('/dav/a', { method: 'COPY', headers: { destination } })).status
  t.equal(await copy('/files/b'), 200)
  t.equal(await copy('/files/locked/b'), 502)
  t.equal(await copy(`${front.url}/files/locked/b`), 502)
})

t.test('a Destination on a route that needs both login and address is refused', async (t) => {
  const origin = await serve(t, (req, res) => res.end(req.headers.destination))
  const shared = {
    upstreams: [origin.url],
    allow: ['127.0.0.1'],
    auth: { basic: { users: { a: hash('pw') } } },
  }
  const routes = [
    { path: '/both/*', ...shared, rewrite: '/files/both/*' },
    { path: '/any/*', ...shared, satisfy: 'any', rewrite: '/files/*', public: true },
  ]
  const front = await sharedFront({ routes })
  const copy = async (destination: string) =>
    (await front.ask('/any/a', { method: 'COPY', headers: { destination } })).status
  t.equal(await copy('/any/b'), 200)
  t.equal(await copy('/both/b'), 502)
})
