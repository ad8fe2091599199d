import t from 'tap'
import { askRaw, dial, OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { frontTo, get } from '../forwarding.ts'

const POST = 'POST / HTTP/1.1\r\nHost: a\r\n'
/** What is ambiguous or not HTTP, by the status that it gets. */
const REFUSED = {
  400: {
    'CL and TE': `${POST}Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
    'TE and CL': `${POST}Transfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\n0\r\n\r\n`,
    'two CL': `${POST}Content-Length: 3\r\nContent-Length: 4\r\n\r\nabcd`,
    'two equal CL': `${POST}Content-Length: 3\r\nContent-Length: 3\r\n\r\nabc`,
    'CL list': `${POST}Content-Length: 3, 3\r\n\r\nabc`,
    'empty CL': `${POST}Content-Length: \r\n\r\n`,
    'CL with plus': `${POST}Content-Length: +3\r\n\r\nabc`,
    'CL with minus': `${POST}Content-Length: -3\r\n\r\nabc`,
    'CL hex': `${POST}Content-Length: 0x3\r\n\r\nabc`,
    'CL too long': `${POST}Content-Length: 99999999999999999999\r\n\r\n`,
    'CL with a tail': `${POST}Content-Length: 3 a\r\n\r\nabc`,
    'TE gzip': `${POST}Transfer-Encoding: gzip\r\n\r\n`,
    'TE ,chunked': `${POST}Transfer-Encoding: ,chunked\r\n\r\n0\r\n\r\n`,
    'TE chunked, chunked': `${POST}Transfer-Encoding: chunked, chunked\r\n\r\n0\r\n\r\n`,
    'two TE': `${POST}Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
    'TE xchunked': `${POST}Transfer-Encoding: xchunked\r\n\r\n0\r\n\r\n`,
    'TE chunked with VT': `${POST}Transfer-Encoding: \x0bchunked\r\n\r\n0\r\n\r\n`,
    'TE in HTTP/1.0': 'POST / HTTP/1.0\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n',
    'space before colon': 'GET / HTTP/1.1\r\nHost: a\r\nX : y\r\n\r\n',
    'tab before colon': `${POST}Content-Length\t: 3\r\n\r\nabc`,
    'obs-fold': 'GET / HTTP/1.1\r\nHost: a\r\nX: y\r\n z\r\n\r\n',
    'obs-fold with tab': 'GET / HTTP/1.1\r\nHost: a\r\nX: y\r\n\tz\r\n\r\n',
    'space before the first header': 'GET / HTTP/1.1\r\n Host: a\r\n\r\n',
    'line without colon': 'GET / HTTP/1.1\r\nHost: a\r\nnonsense\r\n\r\n',
    'empty name': 'GET / HTTP/1.1\r\nHost: a\r\n: y\r\n\r\n',
    'bad byte in a name': 'GET / HTTP/1.1\r\nHost: a\r\nX(y): z\r\n\r\n',
    'obs-text in a name': 'GET / HTTP/1.1\r\nHost: a\r\nX\xe9: z\r\n\r\n',
    'NUL in a value': 'GET / HTTP/1.1\r\nHost: a\r\nX: y\0z\r\n\r\n',
    'NUL in a name': 'GET / HTTP/1.1\r\nHost: a\r\nX\0: y\r\n\r\n',
    'CTL in a value': 'GET / HTTP/1.1\r\nHost: a\r\nX: y\x07z\r\n\r\n',
    'DEL in a value': 'GET / HTTP/1.1\r\nHost: a\r\nX: y\x7fz\r\n\r\n',
    'bare CR in a value': 'GET / HTTP/1.1\r\nHost: a\r\nX: y\rz\r\n\r\n',
    'bare CR as line end': 'GET / HTTP/1.1\r\nHost: a\rX: y\r\n\r\n',
    'CR CR LF': 'GET / HTTP/1.1\r\nHost: a\r\r\n\r\n',
    'bare LF after the request line': 'GET / HTTP/1.1\nHost: a\r\n\r\n',
    'bare LF after a header': 'GET / HTTP/1.1\r\nHost: a\nX: y\r\n\r\n',
    'bare LF at the end': 'GET / HTTP/1.1\r\nHost: a\r\n\n',
    'CR LF among bare LF': 'GET / HTTP/1.1\nHost: a\r\n\n',
    'obs-fold after a bare LF': 'GET / HTTP/1.1\nHost: a\nX: y\n z\n\n',
    'no Host': 'GET / HTTP/1.1\r\n\r\n',
    'two Host': 'GET / HTTP/1.1\r\nHost: a\r\nHost: a\r\n\r\n',
    'two Host in HTTP/1.0': 'GET / HTTP/1.0\r\nHost: a\r\nHost: b\r\n\r\n',
    'empty Host': 'GET / HTTP/1.1\r\nHost:\r\n\r\n',
    'Host with a path': 'GET / HTTP/1.1\r\nHost: a/b\r\n\r\n',
    'Host with user': 'GET / HTTP/1.1\r\nHost: u@a\r\n\r\n',
    'Host list': 'GET / HTTP/1.1\r\nHost: a, b\r\n\r\n',
    'Host with space': 'GET / HTTP/1.1\r\nHost: a b\r\n\r\n',
    'Host with bad port': 'GET / HTTP/1.1\r\nHost: a:b\r\n\r\n',
    'bad Host beside absolute-form': 'GET http://a/ HTTP/1.1\r\nHost: b c\r\n\r\n',
    'no Host beside absolute-form': 'GET http://a/ HTTP/1.1\r\n\r\n',
    'absolute-form without host': 'GET http:///x HTTP/1.1\r\nHost: a\r\n\r\n',
    'absolute-form with user': 'GET http://u:p@a/ HTTP/1.1\r\nHost: a\r\n\r\n',
    'other scheme': 'GET ftp://a/ HTTP/1.1\r\nHost: a\r\n\r\n',
    'relative target': 'GET foo HTTP/1.1\r\nHost: a\r\n\r\n',
    'asterisk with GET': 'GET * HTTP/1.1\r\nHost: a\r\n\r\n',
    fragment: 'GET /a#b HTTP/1.1\r\nHost: a\r\n\r\n',
    'space in the target': 'GET /a b HTTP/1.1\r\nHost: a\r\n\r\n',
    'two spaces': 'GET  / HTTP/1.1\r\nHost: a\r\n\r\n',
    'tab as separator': 'GET\t/ HTTP/1.1\r\nHost: a\r\n\r\n',
    'obs-text in the host of a target': 'GET http://\xff/ HTTP/1.1\r\nHost: a\r\n\r\n',
    'DEL after obs-text': 'GET /\xff\x7f HTTP/1.1\r\nHost: a\r\n\r\n',
    'NUL in the target': 'GET /\0 HTTP/1.1\r\nHost: a\r\n\r\n',
    'no target': 'GET HTTP/1.1\r\nHost: a\r\n\r\n',
    CONNECT: 'CONNECT a:443 HTTP/1.1\r\nHost: a:443\r\n\r\n',
    'bad method': 'GE(T / HTTP/1.1\r\nHost: a\r\n\r\n',
    'empty method': ' / HTTP/1.1\r\nHost: a\r\n\r\n',
    'long method': `${'A'.repeat(33)} / HTTP/1.1\r\nHost: a\r\n\r\n`,
    'HTTP/0.9': 'GET /\r\n\r\n',
    'HTTP/1.2': 'GET / HTTP/1.2\r\nHost: a\r\n\r\n',
    'HTTP/2 preface': 'PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n',
    'http in small letters': 'GET / http/1.1\r\nHost: a\r\n\r\n',
    'space after the version': 'GET / HTTP/1.1 \r\nHost: a\r\n\r\n',
    'version with a tail': 'GET / HTTP/1.1x\r\nHost: a\r\n\r\n',
    'many empty lines first': `${'\r\n'.repeat(33)}GET / HTTP/1.1\r\nHost: a\r\n\r\n`,
    'Connection that is no token list': 'GET / HTTP/1.1\r\nHost: a\r\nConnection: a b\r\n\r\n',
    'TRACE with a body': 'TRACE / HTTP/1.1\r\nHost: a\r\nContent-Length: 1\r\n\r\na',
  },
  413: {
    'body too large': `${POST}Content-Length: 999999999\r\n\r\n`,
  },
  414: {
    'long when encoded': `GET /${'\xff'.repeat(3_000)} HTTP/1.1\r\nHost: a\r\n\r\n`,
    'long target': `GET /${'a'.repeat(8_192)} HTTP/1.1\r\nHost: a\r\n\r\n`,
    'endless target': `GET /${'a'.repeat(12_000)}`,
  },
  431: {
    'large head': `GET / HTTP/1.1\r\nHost: a\r\nX: ${'a'.repeat(40_000)}\r\n\r\n`,
    'endless head': `GET / HTTP/1.1\r\nHost: a\r\nX: ${'a'.repeat(40_000)}`,
    'too many headers': `GET / HTTP/1.1\r\nHost: a\r\n${'X: y\r\n'.repeat(100)}\r\n`,
  },
  501: {
    'TE gzip, chunked': `${POST}Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n`,
  },
}

t.test('refuses ambiguous requests and closes the connection', async (t) => {
  const origin = await rawOrigin(t, OK)
  const front = await frontTo(origin)
  for (const [status, requests] of Object.entries(REFUSED)) {
    const smuggled = ['400', '413', '501'].includes(status) ? get('/smuggled') : ''
    const refusal = new RegExp(
      `^HTTP/1.1 ${status} [^]*\r\nConnection: close\r\n[^]*{"error":{"code":"ARIES_E_`,
    )
    for (const [name, request] of Object.entries(requests)) {
      const answers = (await askRaw(t, front.listeners[1]!.port, request + smuggled)).split(
        /(?=HTTP\/1\.1 \d)/,
      )
      t.match(answers, { 0: refusal, length: 1 }, name)
    }
  }
  t.equal(origin.connections.length, 0, 'nothing reached the target')
})

const FORWARDED_LINES =
  'X-Forwarded-For: 127.0.0.1\r\nX-Forwarded-Proto: http\r\nX-Forwarded-Host: a\r\n'

/** What is sent, and what is forwarded, byte for byte. */
const EDITED: Record<string, [string, string]> = {
  'passes other lines as they are': [
    'GET /a?b=%20{} HTTP/1.1\r\nHost: a\r\nX-One:  1 \r\nCookie: \xe9\r\n\r\n',
    `GET /a?b=%20{} HTTP/1.1\r\nHost: a\r\nX-One:  1 \r\nCookie: \xe9\r\n${FORWARDED_LINES}\r\n`,
  ],
  'removes what ends at this hop': [
    'GET / HTTP/1.1\r\nKeep-Alive: 5\r\nHost: a\r\nConnection: keep-alive, X-Hop\r\nX-Hop: 1\r\nX-End: 2\r\nTE: trailers\r\nProxy-Connection: close\r\nProxy-Authorization: x\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\nX-End: 2\r\n${FORWARDED_LINES}\r\n`,
  ],
  'removes what only insiders may say': [
    'GET / HTTP/1.1\r\nHost: a\r\nAries-Worker: c/k\r\nARIES-AUTH: x\r\naries-: y\r\nX: z\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\nX: z\r\n${FORWARDED_LINES}\r\n`,
  ],
  'removes what CGI would take for another line': [
    'GET / HTTP/1.1\r\nHost: a\r\nContent_Length: 5\r\ntransfer_encoding: chunked\r\nX_Forwarded-For: 1.2.3.4\r\nAries_Auth: x\r\nX_Y: z\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\nX_Y: z\r\n${FORWARDED_LINES}\r\n`,
  ],
  'replaces what the client claims about itself': [
    'GET / HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 1.2.3.4\r\nx-forwarded-proto: https\r\nForwarded: for=1.2.3.4\r\nX-Forwarded-Port: 1\r\nVia: 1.0 x\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\nVia: 1.0 x\r\n${FORWARDED_LINES}\r\n`,
  ],
  'reduces absolute-form and takes its host': [
    'GET http://a/x?y HTTP/1.1\r\nHost: b\r\nX: 1\r\n\r\n',
    `GET /x?y HTTP/1.1\r\nHost: a\r\nX: 1\r\n${FORWARDED_LINES}\r\n`,
  ],
  'absolute-form with a query only': [
    'GET HTTP://a?y HTTP/1.1\r\nHost: a\r\n\r\n',
    `GET /?y HTTP/1.1\r\nHost: a\r\n${FORWARDED_LINES}\r\n`,
  ],
  'drops Connection: close and keeps its own connection': [
    'GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\n${FORWARDED_LINES}\r\n`,
  ],
  'writes the length anew': [
    'POST / HTTP/1.1\r\nContent-Length: 003\r\nHost: a\r\n\r\nabc',
    `POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n${FORWARDED_LINES}\r\nabc`,
  ],
  'says of a body that may be expected that there is none': [
    'PATCH / HTTP/1.1\r\nHost: a\r\n\r\n',
    `PATCH / HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n${FORWARDED_LINES}\r\n`,
  ],
  'a Connection line cannot remove Host or the length': [
    'POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\nConnection: host, content-length\r\n\r\nabc',
    `POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 3\r\n${FORWARDED_LINES}\r\nabc`,
  ],
  'one empty line first is let pass': [
    '\r\nGET / HTTP/1.1\r\nHost: a\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\n${FORWARDED_LINES}\r\n`,
  ],
  'HTTP/1.0 becomes 1.1': [
    'GET / HTTP/1.0\r\nHost: a\r\nExpect: 100-continue\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\n${FORWARDED_LINES}\r\n`,
  ],
  'never asks for h2c': [
    'GET / HTTP/1.1\r\nHost: a\r\nConnection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: x\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\n${FORWARDED_LINES}\r\n`,
  ],
  'an Upgrade that Connection does not name ends here': [
    'GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\n\r\n',
    `GET / HTTP/1.1\r\nHost: a\r\n${FORWARDED_LINES}\r\n`,
  ],
}

t.test('heads are edited by bytes', async (t) => {
  let seen = ''
  const origin = await rawOrigin(t, (connection) => {
    if (/gth: 3.*\r\n\r\n$/s.test(connection.text)) return
    seen = connection.text
    connection.text = ''
    connection.write(OK)
  })
  const front = await frontTo(origin, { requestId: false })
  for (const [name, [request, wanted]] of Object.entries(EDITED)) {
    const client = await dial(t, front.port)
    client.write(request)
    await client.answer()
    t.equal(seen, wanted, name)
  }
})

t.test('can send the target as Host, and its own name in Via', async (t) => {
  const origin = await rawOrigin(t, OK)
  await askRaw(t, (await frontTo(origin, { via: 'edge-1' })).port, 'GET / HTTP/1.0\r\n\r\n')
  t.match(origin.connections[0]!.text, `\r\nHost: 127.0.0.1:${origin.port}\r\n`)
  t.match(origin.connections[0]!.text, '\r\nVia: 1.0 edge-1\r\n')
})

t.test('a head is the same wherever the packets split it', async (t) => {
  const origin = await rawOrigin(t, (connection) => {
    if (connection.text.endsWith('\r\n\r\n')) connection.write(OK)
  })
  const front = await frontTo(origin)
  const request = 'GET /split?x HTTP/1.1\r\nHost: a\r\nX-Y: z\r\n\r\n'
  const client = await dial(t, front.port)
  for (let at = 1; at < request.length; at++) {
    client.text = ''
    client.write(request.slice(0, at))
    await new Promise((resolve) => setImmediate(resolve))
    client.write(request.slice(at))
    await client.has('\r\n\r\nok')
  }
  client.text = ''
  await client.drip(request)
  await client.has('\r\n\r\nok')
  const seen = origin.connections.map(({ text }) => text).join('')
  t.equal(seen.split(request.slice(0, -2)).length - 1, request.length)
})

t.test('Max-Forwards: 0 is answered here, and others are counted down', async (t) => {
  const origin = await rawOrigin(t, OK)
  const front = await frontTo(origin)
  const client = await dial(t, front.port)
  client.write('OPTIONS * HTTP/1.1\r\nHost: a\r\nMax-Forwards: 0\r\n\r\n')
  await client.has('HTTP/1.1 204 ')
  client.write('TRACE / HTTP/1.1\r\nHost: a\r\nMax-Forwards: 0\r\n\r\n')
  await client.has('HTTP/1.1 405 ')
  t.equal(origin.connections.length, 0)
  client.write('OPTIONS /a HTTP/1.1\r\nHost: a\r\nMax-Forwards: 7\r\n\r\n')
  await client.has('\r\n\r\nok')
  t.match(origin.connections[0]!.text, '\r\nMax-Forwards: 6\r\n')
})
