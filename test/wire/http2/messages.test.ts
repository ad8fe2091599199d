/** RFC 9113 §8 and RFC 8441: requests and responses. Each case runs also byte by byte. */
import t from 'tap'
import { END_STREAM, pseudo } from '../../helpers/http2-frames.ts'
import { data, get, head, type Line, logOf, Peer, post, respond, type Step } from './peer.ts'

const CONNECT: Line[] = [
  [':method', 'CONNECT'],
  [':authority', 'a:443'],
]
const WEBSOCKET = pseudo({ ':method': 'CONNECT', ':protocol': 'websocket' })
const SPECIFIC = ['connection', 'proxy-connection', 'keep-alive', 'transfer-encoding', 'upgrade']
const BYTES = Array.from({ length: 256 }, (_, byte) => String.fromCharCode(byte))

const without = (name: string, lines = pseudo()) => lines.filter(([each]) => each !== name)
const plus = (...lines: Line[]) => [...pseudo(), ...lines]
const length = (value: string): Line => ['content-length', value]

/** The parts that the handler gets, or undefined. */
function requestOf(...steps: Step[]): Record<string, unknown> | undefined {
  const peer = Peer.greeted()
  peer.run(...steps)
  const parts = peer.requests[0] && Object.entries(peer.requests[0])
  return parts && Object.fromEntries(parts.filter(([, value]) => value !== '' && value !== -1))
}

const MALFORMED: Record<string, Line[][]> = {
  '§8.1.1: a length that is none': [
    '',
    '-1',
    '+0',
    '0x0',
    '0, 0',
    '0 0',
    '1e3',
    '9'.repeat(30),
  ].map((value) => plus(length(value))),
  '§8.1.1: two lengths': [plus(length('0'), length('1'))],
  '§8.2.1: a capital in a name': [
    plus(['A', 'b']),
    plus(['aZ', 'b']),
    [[':Method', 'GET'], ...without(':method')],
  ],
  '§8.2.2: a header of the connection': SPECIFIC.map((name) => plus([name, 'a'])),
  '§8.2.2: TE': ['gzip', 'trailers, gzip', ''].map((value) => plus(['te', value])),
  '§8.3: an unknown pseudo-header': [plus([':a', 'b']), plus([':', 'b']), plus(['::path', '/'])],
  '§8.3: a pseudo-header of responses': [plus([':status', '200'])],
  '§8.3: a pseudo-header after a header': ['a', 'a b'].map((name) => [
    ...without(':authority'),
    ['host', 'a'],
    [name, 'b'],
    [':authority', 'a'],
  ]),
  '§8.3: a pseudo-header twice': pseudo().map((line) => plus(line)),
  '§8.3.1: a pseudo-header is missing': [[], ...pseudo().map(([name]) => without(name))],
  '§8.3.1: a pseudo-header is empty': pseudo().map(([name]) => pseudo({ [name]: '' })),
  '§8.3.1: a path that is not absolute': ['a', '*', 'http://b/', '?a'].map((path) =>
    pseudo({ ':path': path }),
  ),
  '§8.3.1: two hosts': [plus(['host', 'a'], ['host', 'b'])],
  '§8.5: CONNECT with a scheme or a path': [
    [...CONNECT, [':scheme', 'https']],
    [...CONNECT, [':path', '/']],
    pseudo({ ':method': 'CONNECT' }),
  ],
  '§8.5: CONNECT without an authority': [[...without(':authority', CONNECT), ['host', 'a:443']]],
  '§10.3: a delimiter of HTTP/1 in a part of the request line': [
    ':method',
    ':scheme',
    ':authority',
    ':path',
    'host',
  ].flatMap((name) =>
    Array.from(' \t\r\n\0', (byte) =>
      pseudo({ [name]: `${name === ':path' ? '/' : 'a'}${byte}b` }),
    ),
  ),
  'RFC 8441 §4: :protocol without a scheme or a path': [':scheme', ':path'].map((name) =>
    without(name, WEBSOCKET),
  ),
  'RFC 8441 §4: :protocol twice, or without CONNECT': [
    [...WEBSOCKET, [':protocol', 'websocket']],
    pseudo({ ':protocol': 'websocket' }),
  ],
  'RFC 8441 §5: Connection or Upgrade': [
    [...WEBSOCKET, ['connection', 'upgrade']],
    [...WEBSOCKET, ['upgrade', 'websocket']],
  ],
}

t.test('§8.1.1: a malformed head ends only its stream, and reaches no handler', async (t) => {
  for (const [what, heads] of Object.entries(MALFORMED)) {
    const logs = heads.map((lines) => logOf([head(1, lines, 0), data(1, 'a'), get(3)]))
    t.same(
      logs,
      heads.map(() => 'RST 1 PROTOCOL_ERROR | request 3'),
      what,
    )
  }
  t.equal(logOf([get(1, length('1'))]), 'RST 1 PROTOCOL_ERROR', '§8.1.1: a length without DATA')
})

t.test('§8.1.1: a request that turns out to be malformed never ends', async (t) => {
  const three = post(1, length('3'))
  const cases: Record<string, Step[]> = {
    '§8.1: a pseudo-header in trailers': [post(1), head(1, [[':path', '/']])],
    '§8.1: a second head without END_STREAM': [post(1), head(1, [['a', 'b']], 0)],
    '§8.1.1: less than the length': [three, data(1, 'ab', END_STREAM)],
    '§8.1.1: less, and an empty end': [three, data(1, 'ab'), data(1, '', END_STREAM)],
    '§8.1.1: less, and trailers': [three, data(1, 'ab'), head(1, [['a', 'b']])],
    '§8.1.1: more than the length': [three, data(1, 'abc'), data(1, 'de', END_STREAM)],
    '§8.1.1: more than nothing': [post(1, length('0')), data(1, 'a')],
    '§8.2.1: a capital in trailers': [post(1), head(1, [['A', 'b']])],
    '§8.2.2: a header of the connection in trailers': [post(1), head(1, [['connection', 'a']])],
    '§8.5: HEADERS in a tunnel': [head(1, CONNECT, 0), head(1, [['a', 'b']])],
    '§8.5: an empty HEADERS in a WebSocket': [head(1, WEBSOCKET, 0), head(1, [])],
  }
  for (const [what, steps] of Object.entries(cases)) {
    t.equal(logOf(steps), 'request 1 | RST 1 PROTOCOL_ERROR | cut 1', what)
  }
})

t.test('§8.2.1, §10.3: no field with a forbidden byte is passed on', async (t) => {
  const passing = (line: (byte: string) => Line) =>
    BYTES.filter((byte) => requestOf(get(1, line(byte)))?.['lines'] !== undefined).join('')
  const visible = BYTES.filter((byte) => byte > ' ' && byte !== '\x7f').join('')
  t.equal(
    passing((byte) => [`a${byte}`, 'b']),
    "!#$%&'*+-.0123456789^_`abcdefghijklmnopqrstuvwxyz|~",
  )
  t.equal(
    passing((byte) => ['a', `b${byte}c`]),
    `\t ${visible}`,
  )
  t.equal(
    passing((byte) => ['a', `${byte}b`]),
    `\t ${visible}`,
  )
  t.equal(
    passing((byte) => ['a', `b${byte}`]),
    `\t ${visible}`,
  )
  const bad: Line[] = [
    ['', 'a'],
    ['a:b', 'c'],
    ['a', 'b\r\nc: d'],
    ['cookie', 'a\n'],
  ]
  for (const line of bad) {
    t.match(requestOf(get(1, line)), { invalid: /header/, lines: undefined, cookie: undefined })
    t.equal(logOf([post(1), head(1, [line])]), 'request 1 | RST 1 PROTOCOL_ERROR | cut 1')
  }
  t.equal(
    logOf([post(1), head(1, [['e', ' f\t']])]),
    'request 1 | ended 1 e f',
    'blanks are trimmed',
  )
})

t.test('valid heads', async (t) => {
  const plain = { method: 'GET', scheme: 'http', authority: 'a', path: '/' }
  const crumbs = ['a=b', 'c=d', 'e=f'].map((crumb): Line => ['cookie', crumb])
  const cases: [string, Line[], object][] = [
    [
      '§8.1.1: a length of 0',
      plus(length('0')),
      { ...plain, contentLength: 0, lines: 'content-length: 0\r\n' },
    ],
    ['§8.2.2: TE', plus(['te', 'trailers']), { ...plain, lines: 'te: trailers\r\n' }],
    ['§8.2.3: cookies', plus(...crumbs), { ...plain, cookie: 'a=b; c=d; e=f' }],
    ['§8.3: any order', pseudo().reverse(), plain],
    [
      '§8.3.1: Host alone',
      [...without(':authority'), ['host', 'b']],
      { method: 'GET', scheme: 'http', path: '/', host: 'b' },
    ],
    [
      '§8.3.1: OPTIONS *',
      pseudo({ ':method': 'OPTIONS', ':path': '*' }),
      { ...plain, method: 'OPTIONS', path: '*' },
    ],
    ['§8.5: CONNECT', CONNECT, { method: 'CONNECT', authority: 'a:443' }],
    [
      'RFC 7541 §2.1: the order of lines',
      plus(['b', '2'], ['a', ''], ['b', '1']),
      { ...plain, lines: 'b: 2\r\na: \r\nb: 1\r\n' },
    ],
  ]
  for (const [what, lines, parts] of cases) t.same(requestOf(head(1, lines)), parts, what)
})

t.test('§8.2, §8.2.2: responses have small names, and none of the connection', async (t) => {
  const lines = [...SPECIFIC, 'etag', 'x-own'].map((name): Line => [name.toUpperCase(), 'A'])
  t.equal(
    logOf([get(1), respond(1, 200, false, ...lines)]),
    'request 1 | HEADERS 1 :status=200 etag=A x-own=A',
  )
})
