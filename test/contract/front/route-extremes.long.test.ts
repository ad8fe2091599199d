/** Hundreds of patterns, odd captures, and streams without a time limit. */
import t from 'tap'
import { sharedFront } from '../../helpers/front.ts'
import { namedServer } from '../../helpers/named-servers.ts'
import { dial } from '../../helpers/raw-socket.ts'

t.test('the first of 300 patterns matches, in each spelling', async (t) => {
  const patterns = Array.from({ length: 300 }, (_, i) => ({
    path: { regex: `^/sub@${i}/` },
    respond: { status: 403, body: String(i) },
  }))
  const front = await sharedFront({
    routes: [
      { path: '/sub@7/open', respond: { body: 'open' } },
      ...patterns,
      { path: { regex: '^/tag/(.{1,255})' }, redirect: '/$1?q=$1' },
      { path: '/*', respond: { body: 'rest' } },
    ],
  })
  const wanted = {
    '/sub@7/open': 'open',
    '/sub@7/x': '7',
    '/SUB@299': '299',
    '/%73ub%4040%2Fx': '40',
    '/%C5%BFub@99/': '99',
    '/sub@300/': 'rest',
  }
  for (const [path, text] of Object.entries(wanted))
    t.equal((await front.ask(path)).text, text, path)
  t.equal((await front.ask('/tag/c++%20&')).headers['location'], '/c++%20&?q=c%2B%2B%20%26')
})

t.test('streams and tunnels with limits of 0 outlive those of the front', async (t) => {
  const upstreams = [(await namedServer(t, 'app')).url]
  const limitsOf = (ms: number | string) => ({
    streamIdleTimeoutMs: ms,
    requestTimeoutMs: ms,
    tunnelIdleTimeoutMs: ms,
  })
  const front = await sharedFront({
    front: limitsOf('300ms'),
    routes: [
      { host: 'endless', path: '/*', upstreams, limits: limitsOf(0) },
      { path: '/*', upstreams },
    ],
  })
  const open = async (host: string, more = '') => {
    const client = await dial(t, front.port)
    client.write(`GET /stream HTTP/1.1\r\nHost: ${host}\r\n${more}\r\n`)
    await client.has('HTTP/1.1')
    return client
  }
  const endless = [
    await open('endless'),
    await open('endless', 'Connection: upgrade\r\nUpgrade: websocket\r\n'),
  ]
  for (let i = 0; i < 2; i++) await (await open('other', 'Connection: close\r\n')).gone()
  t.ok(endless.every(({ socket }) => socket.readable))
})
