/** RFC 9113 §3 to §7: frames, the states of streams, and errors. Each case runs also byte by byte. */
import t from 'tap'
import {
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  PREFACE,
  pseudo,
  resetFrame,
  TYPE,
} from '../../helpers/http2-frames.ts'
import {
  ACK,
  block,
  cancel,
  data,
  get,
  goAway,
  grow,
  head,
  hex,
  logOf,
  MAX,
  on,
  Peer,
  PING,
  post,
  priority,
  respond,
  type Step,
  send,
  settings,
  times,
  WINDOW,
} from './peer.ts'

const PADDED = 8
const HAS_PRIORITY = 32
const GET = hpack(pseudo())
/** A head that waits for a CONTINUATION. */
const BEGUN = frame(TYPE.headers, END_STREAM, 1, GET)
const NO_CONTENT = respond(1, 204, true)
const PONG = 'PONG 12345678'
/** A literal that goes into the table, and a request that needs it. */
const STORED = hex('41 0161')
const indexed = (id: number) => block(id, hex('82 86 84 be'))

const zeros = (type: number, id: number, bytes: number, flags = 0) =>
  frame(type, flags, id, Buffer.alloc(bytes))
const more = (id: number, flags = END_HEADERS, bytes?: Buffer) =>
  frame(TYPE.continuation, flags, id, bytes)
const end: Step = ({ session }) => session.end()
const announce: Step = ({ session }) => session.announceEnd()

t.test('§3.4: the prefaces', async (t) => {
  const first = 'SETTINGS 3=4 4=65535 6=20000 8=1 | WINDOW 0 8323073'
  const after = (...steps: Step[]) => logOf(steps, () => new Peer())
  t.equal(after(), first, 'SETTINGS is first, without push (§6.5.2), with CONNECT (RFC 8441 §3)')
  t.equal(after(PREFACE, settings(), get(1)), `${first} | ACK | request 1`)
  for (const [what, steps] of Object.entries({
    'HTTP/1': [Buffer.from('GET / HTTP/1.1\r\n')],
    'a wrong last byte': [Buffer.from(PREFACE).fill(0, 23), settings()],
    'no SETTINGS': [PREFACE, PING],
    'an acknowledgment': [PREFACE, ACK],
    'an unknown frame': [PREFACE, zeros(99, 0, 0)],
  })) {
    t.equal(after(...steps), `${first} | GOAWAY 0 PROTOCOL_ERROR | over`, what)
  }
})

const CONNECTION_ERRORS: Record<string, Record<string, Step[]>> = {
  PROTOCOL_ERROR: {
    '§4.3: HEADERS in a block': [BEGUN, get(3)],
    '§4.3: DATA in a block': [BEGUN, data(1, 'a')],
    '§5.1: DATA on an idle stream': [data(1, 'a')],
    '§5.1: WINDOW_UPDATE on an idle stream': [get(1), grow(3, 1)],
    '§5.1: DATA on a stream that only PRIORITY has named': [priority(1), data(1, 'a')],
    '§5.1: a frame on a stream of the server': [get(3), grow(2, 1)],
    '§5.1.1: an even id': [get(2)],
    '§5.1.1: a lower id': [get(5), get(3)],
    '§5.5: an unknown frame in a block': [BEGUN, zeros(99, 1, 0)],
    '§6.1: DATA on stream 0': [data(0, 'a')],
    '§6.1: padding as long as the payload': [post(1), frame(TYPE.data, PADDED, 1, hex('02 00'))],
    '§6.2: HEADERS on stream 0': [get(0)],
    '§6.2: padding as long as the payload': [block(1, hex('02 00'), PADDED)],
    '§6.2: padding in the priority': [block(1, hex('01 0000 0000 10'), PADDED | HAS_PRIORITY)],
    '§6.2: CONTINUATION of another stream': [BEGUN, more(3)],
    '§6.3: PRIORITY on stream 0': [priority(0)],
    '§6.3: PRIORITY in a block': [BEGUN, priority(1)],
    '§6.4: RST_STREAM on stream 0': [cancel(0)],
    '§6.4: RST_STREAM on an idle stream': [cancel(1)],
    '§6.5: SETTINGS on a stream': [get(1), zeros(TYPE.settings, 1, 0)],
    '§6.5.2: ENABLE_PUSH of 2': [settings(2, 2)],
    '§6.5.2: MAX_FRAME_SIZE of 0': [settings(5, 0)],
    '§6.5.2: MAX_FRAME_SIZE too small': [settings(5, 16_383)],
    '§6.5.2: MAX_FRAME_SIZE too large': [settings(5, 2 ** 24)],
    '§6.5.3: a bad value before a good one': [settings(2, 2, 2, 0)],
    '§6.6, §8.4: PUSH_PROMISE': [post(1), frame(5, END_HEADERS, 1, hex('0000 0002 82'))],
    '§6.6: PUSH_PROMISE on stream 0': [frame(5, END_HEADERS, 0, hex('0000 0002 82'))],
    '§6.7: PING on a stream': [get(1), zeros(TYPE.ping, 1, 8)],
    '§6.8: GOAWAY on a stream': [get(1), zeros(TYPE.goaway, 1, 8)],
    '§6.9: the connection gets 0 bytes': [grow(0, 0)],
    '§6.10: another frame after CONTINUATION': [BEGUN, more(1, 0), PING],
    '§6.10: CONTINUATION on stream 0': [BEGUN, more(0)],
    '§6.10: CONTINUATION without HEADERS': [more(1)],
    '§6.10: CONTINUATION after END_HEADERS': [BEGUN, more(1), more(1)],
    'RFC 7540 §5.3.1: PRIORITY that depends on itself': [priority(255)],
    'RFC 7540 §5.3.1: HEADERS that depends on itself': [
      block(1, hex('0000 0001 10'), HAS_PRIORITY),
    ],
    'RFC 8441 §3: ENABLE_CONNECT_PROTOCOL of 2': [settings(8, 2)],
  },
  FRAME_SIZE_ERROR: {
    '§4.2: DATA too large': [post(1), data(1, 16_385)],
    '§4.2: HEADERS too large': [zeros(TYPE.headers, 1, 16_385)],
    '§4.2: CONTINUATION too large': [BEGUN, zeros(TYPE.continuation, 1, 16_385)],
    '§4.2: a length in the first byte': [hex('010000 63 00 00000000')],
    "§4.2: the client's setting is not the server's": [settings(5, 20_000), zeros(99, 0, 16_385)],
    '§4.2: DATA without its Pad Length': [post(1), data(1, '', PADDED)],
    '§4.2: HEADERS without its Pad Length': [zeros(TYPE.headers, 1, 0, PADDED)],
    '§4.2: HEADERS without its priority': [zeros(TYPE.headers, 1, 4, HAS_PRIORITY)],
    '§4.2: GOAWAY of 7 bytes': [zeros(TYPE.goaway, 0, 7)],
    '§6.3, §5.4.1: PRIORITY of 4 bytes': [zeros(2, 1, 4)],
    '§6.3, §5.4.1: PRIORITY of 6 bytes': [zeros(2, 1, 6)],
    '§6.4: RST_STREAM of 3 bytes': [get(1), zeros(TYPE.reset, 1, 3)],
    '§6.4: RST_STREAM of 5 bytes': [get(1), zeros(TYPE.reset, 1, 5)],
    '§6.5: an acknowledgment with a payload': [zeros(TYPE.settings, 0, 6, 1)],
    '§6.5: SETTINGS of 7 bytes': [zeros(TYPE.settings, 0, 7)],
    '§6.7: PING of 7 bytes': [zeros(TYPE.ping, 0, 7)],
    '§6.7: PING of 9 bytes': [zeros(TYPE.ping, 0, 9)],
    '§6.9: WINDOW_UPDATE of 3 bytes': [zeros(TYPE.window, 0, 3)],
    '§6.9: WINDOW_UPDATE of 5 bytes': [get(1), zeros(TYPE.window, 1, 5)],
  },
  FLOW_CONTROL_ERROR: {
    '§6.5.2: INITIAL_WINDOW_SIZE too large': [settings(WINDOW, MAX + 1)],
    '§6.9.1: the window of the connection overflows': [grow(0, MAX - 65_534)],
    '§6.9.2: a setting overflows a window': [get(1), grow(1, 1), settings(WINDOW, MAX)],
    '§6.5.3: so does one that the next takes back': [
      get(1),
      grow(1, 1),
      settings(WINDOW, MAX, WINDOW, 0),
    ],
  },
  STREAM_CLOSED: {
    '§5.1: HEADERS on a closed stream': [get(1), NO_CONTENT, get(1)],
    '§5.1: HEADERS after RST_STREAM': [post(1), cancel(1), get(1)],
  },
  COMPRESSION_ERROR: {
    '§4.3: a bad block on a stream that was reset': [post(1), grow(1, 0), block(1, hex('80'))],
    '§6.8: a bad block after GOAWAY': [get(1), end, block(3, hex('80'))],
  },
}

t.test('§5.4.1: a connection error is the last frame, and ends all streams', async (t) => {
  for (const [code, cases] of Object.entries(CONNECTION_ERRORS)) {
    const last = new RegExp(`^[^,]*GOAWAY \\d+ ${code}( \\| cut \\d)* \\| over$`)
    for (const [what, steps] of Object.entries(cases)) t.match(logOf([...steps, PING]), last, what)
  }
})

/** The steps, and then their log. */
const CASES: Record<string, [...Step[], string]> = {
  '§4.1, §5.5: unknown types are ignored, in every state': [
    zeros(10, 0, 3),
    zeros(255, 7, 0, 255),
    get(1),
    zeros(16, 1, 1),
    PING,
    `request 1 | ${PONG}`,
  ],
  '§4.1: unused flags are ignored': [
    head(1, pseudo(), 0xd2),
    data(1, 'a', 0xf7),
    frame(TYPE.ping, 0xfe, 0, PING.subarray(9)),
    zeros(TYPE.settings, 0, 0, 0xfe),
    `request 1 | ended 1 a | ${PONG} | ACK`,
  ],
  '§6.10: CONTINUATION has no END_STREAM and no padding': [
    frame(TYPE.headers, 0, 1),
    more(1, 0xff, GET),
    data(1, 'a', END_STREAM),
    'request 1 | ended 1 a',
  ],
  '§4.1, §6.9: reserved bits are ignored': [
    get(2 ** 31 + 1),
    grow(2 ** 31, 2 ** 31 + 1),
    NO_CONTENT,
    'request 1 | HEADERS 1 :status=204 END | closed 1',
  ],
  '§4.2: a frame may have 16,384 bytes': [
    post(1),
    data(1, 16_384, END_STREAM),
    'request 1 | ended 1 16384B',
  ],
  '§4.3: a block may be cut anywhere': [
    frame(TYPE.headers, END_STREAM, 1, GET.subarray(0, 3)),
    more(1, 0),
    more(1, 0, GET.subarray(3)),
    more(1),
    'request 1',
  ],
  '§4.3: a large block of the server is contiguous': [
    get(1),
    respond(1, 200, true, ['x', 'y'.repeat(40_000)]),
    'request 1 | HEADERS 1 END | CONTINUATION 1 | CONTINUATION 1 :status=200 x=40000B | closed 1',
  ],
  '§4.3: the block of a malformed request counts for the table': [
    block(1, STORED),
    indexed(3),
    'RST 1 PROTOCOL_ERROR | request 3',
  ],
  '§4.3.1: the next block begins with the smallest size of the table': [
    get(1),
    settings(1, 0),
    settings(1, 4_096),
    respond(1, 100, false),
    NO_CONTENT,
    'request 1 | ACK | ACK | HEADERS 1 table=0 :status=100 | HEADERS 1 :status=204 END | closed 1',
  ],
  '§5.1: DATA on a half-closed stream': [
    get(1),
    data(1, 'abc'),
    PING,
    `request 1 | RST 1 STREAM_CLOSED | cut 1 | ${PONG}`,
  ],
  '§5.1: HEADERS on a half-closed stream': [
    get(1),
    head(1, []),
    'request 1 | RST 1 STREAM_CLOSED | cut 1',
  ],
  '§5.1: a half-closed stream takes the other frames': [
    get(1),
    grow(1, 1),
    priority(1),
    cancel(1),
    'request 1 | cut 1',
  ],
  '§5.1: the request goes on after the response': [
    post(1),
    NO_CONTENT,
    send(1, 'a'),
    NO_CONTENT,
    data(1, 'a', END_STREAM),
    'request 1 | HEADERS 1 :status=204 END | ended 1 a | closed 1',
  ],
  '§5.1, §6.9: a closed stream ignores frames that may be late': [
    get(1),
    NO_CONTENT,
    grow(1, 1),
    priority(1),
    cancel(1),
    on(1, (stream) => stream.reset(8)),
    'request 1 | HEADERS 1 :status=204 END | closed 1',
  ],
  "§5.1, §5.4.2, §6.4: after the server's reset, only the table changes": [
    post(1),
    on(1, (stream) => stream.reset(8)),
    data(1, 'a'),
    grow(1, 0),
    block(1, STORED),
    cancel(1),
    indexed(3),
    'request 1 | RST 1 CANCEL | cut 1 | request 3',
  ],
  '§5.1.1: ids may be skipped, up to the highest': [
    get(5),
    get(MAX),
    respond(MAX, 204, true),
    `request 5 | request ${MAX} | HEADERS ${MAX} :status=204 END | closed ${MAX}`,
  ],
  '§5.1.2: a stream too many is refused, and half-closed streams count': [
    times(4, post),
    NO_CONTENT,
    get(9),
    'request 1 | request 3 | request 5 | request 7 | HEADERS 1 :status=204 END | RST 9 REFUSED_STREAM',
  ],
  '§8.1: a stream that nobody needs makes room, if its response is complete': [
    times(4, post),
    NO_CONTENT,
    ({ streams }) => [3, 1].map((id) => streams.get(id)!.release()),
    get(9),
    get(11),
    'request 1 | request 3 | request 5 | request 7 | HEADERS 1 :status=204 END | RST 1 NO_ERROR | cut 1 | request 9 | RST 11 REFUSED_STREAM',
  ],
  '§5.1.2: closed streams do not count': [
    times(4, get),
    cancel(1),
    get(9),
    'request 1 | request 3 | request 5 | request 7 | cut 1 | request 9',
  ],
  '§5.4.2, §6.4: nothing follows or answers a RST_STREAM': [
    settings(WINDOW, 0),
    get(1),
    send(1, 'a'),
    cancel(1),
    cancel(1),
    settings(WINDOW, 9),
    NO_CONTENT,
    'ACK | request 1 | cut 1 | ACK',
  ],
  '§6.1: DATA on a closed stream': [
    get(1),
    NO_CONTENT,
    data(1, 'abc'),
    'request 1 | HEADERS 1 :status=204 END | closed 1 | RST 1 STREAM_CLOSED',
  ],
  '§6.1: DATA after RST_STREAM': [
    post(1),
    cancel(1),
    data(1, 'abc'),
    'request 1 | cut 1 | RST 1 STREAM_CLOSED',
  ],
  '§6.1: DATA on a skipped stream': [get(3), data(1, 'a'), 'request 3 | RST 1 STREAM_CLOSED'],
  '§6.1: padding is no content': [
    post(1, ['content-length', '3']),
    data(1, '\x02ab\0\0', PADDED),
    data(1, '\0c', PADDED),
    data(1, '\x01\0', PADDED | END_STREAM),
    PING,
    `request 1 | ended 1 abc | ${PONG}`,
  ],
  '§6.2: padding and priority are no fields': [
    block(1, Buffer.concat([hex('02 8000 0003 ff'), GET, hex('0000')]), PADDED | HAS_PRIORITY),
    'request 1',
  ],
  '§6.3: PRIORITY begins no stream': [priority(9), priority(2), get(1), 'request 1'],
  '§6.5.2: each setting at both ends of its range': [
    settings(1, 0, 2, 0, 3, 0, 4, 0, 5, 16_384, 6, 0, 8, 0),
    settings(1, 2 ** 32 - 1, 2, 1, 3, 2 ** 32 - 1, 4, MAX, 5, 2 ** 24 - 1, 6, 2 ** 32 - 1, 8, 1),
    get(1),
    'ACK | ACK | request 1',
  ],
  '§6.5.2: unknown settings are ignored': [settings(0, 9, 0x102, 9, 0xffff, 9), ACK, 'ACK'],
  '§6.5.3: the last value counts': [
    settings(WINDOW, 100, WINDOW, 1),
    get(1),
    send(1, 'abc'),
    'ACK | request 1 | DATA 1 1',
  ],
  '§6.7: an answer gets no answer': [zeros(TYPE.ping, 0, 8, 1), PING, PONG],
  '§6.8: a graceful end serves the requests on their way': [
    get(1),
    announce,
    get(3),
    end,
    get(5),
    NO_CONTENT,
    respond(3, 204, true),
    `request 1 | GOAWAY ${MAX} NO_ERROR | request 3 | GOAWAY 3 NO_ERROR | HEADERS 1 :status=204 END | closed 1 | HEADERS 3 :status=204 END | over | closed 3`,
  ],
  '§6.8: a queued response is sent before the end': [
    settings(WINDOW, 0),
    get(1),
    send(1, 'a'),
    end,
    grow(1, 1),
    'ACK | request 1 | GOAWAY 1 NO_ERROR | DATA 1 1 END | over | closed 1 | drained 1',
  ],
  '§6.8: the last id never grows': [
    get(1),
    end,
    get(3),
    announce,
    end,
    grow(0, 0),
    'request 1 | GOAWAY 1 NO_ERROR | GOAWAY 1 PROTOCOL_ERROR | cut 1 | over',
  ],
  '§6.8: later streams only change the table': [
    post(1),
    end,
    block(3, hex('40 0161 0131'), 0),
    data(3, 'a'),
    head(3, []),
    cancel(3),
    block(1, hex('be')),
    'request 1 | GOAWAY 1 NO_ERROR | ended 1 a 1',
  ],
  '§6.8: the end of an unused connection': [end, get(1), 'GOAWAY 0 NO_ERROR | over'],
  "§6.8: the client's GOAWAY leaves its requests running": [
    get(1),
    goAway(0),
    NO_CONTENT,
    'request 1 | GOAWAY 1 NO_ERROR | HEADERS 1 :status=204 END | over | closed 1',
  ],
  '§6.9: a stream gets 0 bytes': [get(1), grow(1, 0), 'request 1 | RST 1 PROTOCOL_ERROR | cut 1'],
  '§6.9.1: a window may be 2^31-1, and no more': [
    get(1),
    grow(0, MAX - 65_535),
    grow(1, MAX - 65_535),
    PING,
    grow(1, 1),
    `request 1 | ${PONG} | RST 1 FLOW_CONTROL_ERROR | cut 1`,
  ],
  '§6.9.1: the window of a stream binds only DATA': [
    settings(WINDOW, 2),
    get(1),
    respond(1, 200, false),
    send(1, 'abc', ['a', 'b']),
    PING,
    grow(1, 1),
    `ACK | request 1 | HEADERS 1 :status=200 | DATA 1 2 | ${PONG} | DATA 1 1 | HEADERS 1 a=b END | closed 1 | drained 1`,
  ],
  '§6.9.1: an empty end needs no window': [
    settings(WINDOW, 0),
    get(1),
    send(1, ''),
    'ACK | request 1 | DATA 1 0 END | closed 1',
  ],
  '§6.9.1, §6.9.2: no setting changes the window of the connection': [
    settings(WINDOW, MAX),
    get(1),
    send(1, 65_540),
    PING,
    grow(0, 4),
    `ACK | request 1 | ${'DATA 1 16384 | '.repeat(3)}DATA 1 16383 | ${PONG} | DATA 1 4`,
  ],
  '§6.9.2: a setting moves the windows, also below zero': [
    settings(WINDOW, 60),
    get(1),
    send(1, 99),
    settings(WINDOW, 16),
    grow(1, 44),
    PING,
    grow(1, 1),
    settings(WINDOW, 18),
    `ACK | request 1 | DATA 1 60 | ACK | ${PONG} | DATA 1 1 | ACK | DATA 1 2`,
  ],
  '§7: unknown codes are like INTERNAL_ERROR': [
    get(1),
    get(3),
    resetFrame(1, 2 ** 32 - 1),
    goAway(0xff00),
    'request 1 | request 3 | cut 1 | cut 3 | over',
  ],
  '§8.7: GOAWAY names every stream that a handler got': [
    get(1),
    get(7),
    cancel(7),
    data(0, ''),
    'request 1 | request 7 | cut 7 | GOAWAY 7 PROTOCOL_ERROR | cut 1 | over',
  ],
  '§5.4.1: nothing of a read counts after an error (CVE-2026-27135)': [
    get(3),
    Buffer.concat([get(1), get(5), PING, data(0, '')]),
    respond(3, 204, true),
    end,
    'request 3 | GOAWAY 3 PROTOCOL_ERROR | cut 3 | over',
  ],
}

t.test('the connection goes on, or ends in order', async (t) => {
  for (const [what, steps] of Object.entries(CASES)) {
    t.equal(logOf(steps.slice(0, -1) as Step[]), steps.at(-1), what)
  }
})

t.test('§5.1.2, §8.7: a client that cannot know the limit may repeat its request', async (t) => {
  const refused = [block(3, STORED, 0), data(3, 'a'), cancel(1), indexed(5)]
  t.match(
    logOf([PREFACE, settings(), get(1), ...refused], () => new Peer({ streamsMax: 1 })),
    /^[^,]* request 1 \| RST 3 REFUSED_STREAM \| cut 1 \| request 5$/,
  )
})
