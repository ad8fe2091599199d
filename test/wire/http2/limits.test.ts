/** RFC 9113 §10.5: all that a client can make the server do or keep has a limit, and honest clients stay below it. */
import t from 'tap'
import {
  END_HEADERS,
  END_STREAM,
  frame,
  hpack,
  PREFACE,
  pseudo,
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
  LIMITS,
  type Line,
  logOf,
  MAX,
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
  wait,
} from './peer.ts'

type Make = (id: number) => Buffer | Buffer[]

const CALM = /GOAWAY \d+ ENHANCE_YOUR_CALM( \| cut \d+)* \| over$/
const SERVED = /^(?!.*ENHANCE_YOUR_CALM)(?!.*over$)/

/** Whether the connection outlives `below` frames in one read, and ends for the flood with so many more. */
function endsAfter(peer: Peer, make: Make, below: number, more: number): boolean {
  const isServed = SERVED.test(peer.run(times(below, make, 101)))
  return isServed && CALM.test(peer.run(times(more, make, 101 + 2 * below)))
}

function after(...steps: Step[]): Peer {
  const peer = Peer.greeted()
  peer.run(...steps)
  return peer
}

t.test(
  'cancelled requests, and resets that a client provokes (CVE-2023-44487, CVE-2025-8671)',
  async (t) => {
    const rapid: Make = (id) => [get(id), cancel(id)]
    const cases: Record<string, Make> = {
      RST_STREAM: rapid,
      'an update of 0': (id) => [get(id), grow(id, 0)],
      'an overflow': (id) => [get(id), grow(id, MAX)],
      'DATA after the end': (id) => [get(id), data(id, 'a')],
      'HEADERS after the end': (id) => [get(id), get(id)],
      'bad trailers': (id) => [post(id), get(id)],
      'a wrong length': (id) => [post(id, ['content-length', '0']), data(id, 'a')],
    }
    for (const [what, make] of Object.entries(cases)) t.ok(endsAfter(after(), make, 5, 1), what)
    const spent = times(5, rapid)
    t.ok(endsAfter(after(spent, wait(1_000)), rapid, 2, 1), 'credit returns with time')
    t.ok(endsAfter(after(spent, wait(60_000)), rapid, 5, 1), 'up to the burst')
    t.ok(endsAfter(after(spent, get(11), respond(11, 204, true)), rapid, 1, 1), 'and with answers')
    const late = [times(4, get), wait(1_000), times(4, cancel)]
    t.ok(endsAfter(after(...late), rapid, 5, 1), 'a late cancel is free')
  },
)

t.test(
  'requests that are cancelled after a wait have a higher rate, which is limited too',
  async (t) => {
    const cancelEach = (ms: number) =>
      after().run(
        ...Array.from({ length: 100 }, (_, i) => [
          get(1 + 2 * i),
          wait(ms),
          cancel(1 + 2 * i),
        ]).flat(),
      )
    t.match(cancelEach(17), SERVED)
    t.match(cancelEach(15), CALM)
  },
)

t.test('after too many cancelled requests, none begins, and the others finish', async (t) => {
  const rapid: Make = (id) => [get(id), cancel(id)]
  const peer = after(get(1))
  t.match(peer.run(times(100, rapid, 3)), /request 13 \| GOAWAY 13 NO_ERROR \| cut 13$/)
  t.match(peer.run(respond(1, 204, true)), /^HEADERS 1 :status=204 END \| over/)
  t.match(after(get(1)).run(times(6_000, rapid, 3)), CALM, 'unless the flood goes on')
})

t.test('frames that do nothing (CVE-2019-9511, -9513, -9514, -9518)', async (t) => {
  const closed = [get(1), respond(1, 204, true)]
  const cases: Record<string, [Make, ...Step[]]> = {
    PRIORITY: [(id) => priority(id + 1)],
    'unknown frames': [() => frame(99, 0, 0)],
    'answers to no PING': [() => frame(TYPE.ping, 1, 0, Buffer.alloc(8))],
    'acknowledgments of nothing': [() => ACK],
    GOAWAY: [() => goAway(0), get(1)],
    'empty DATA': [() => data(1, ''), post(1)],
    'DATA that is all padding': [() => data(1, '\0', 8), post(1)],
    'tiny updates of the connection': [() => grow(0, 1)],
    'tiny updates that draw tiny DATA': [
      () => grow(1, 1),
      settings(WINDOW, 0),
      get(1),
      send(1, 20_000),
    ],
    'updates of a closed stream': [() => grow(1, 1_000), ...closed],
    'resets of a closed stream': [() => cancel(1), ...closed],
    'streams above the limit': [(id) => get(id), times(4, get)],
    'malformed requests': [(id) => head(id, [])],
    'requests after GOAWAY': [(id) => head(id, []), get(1), ({ session }) => session.end()],
  }
  for (const [what, [make, ...steps]] of Object.entries(cases)) {
    t.ok(endsAfter(after(...steps), make, 10_000, 1), what)
  }
  const useless = () => priority(1)
  const spent = times(10_000, useless)
  t.ok(endsAfter(after(spent, wait(1_000)), useless, 100, 1), 'credit returns with time')
  const useful = [post(1), data(1, 'a'), send(1, 'a')]
  t.ok(endsAfter(after(spent, ...useful), useless, 6, 1), 'and with each useful frame')
})

t.test('PING and SETTINGS (CVE-2019-9512, -9515)', async (t) => {
  for (const one of [PING, settings()]) {
    t.ok(endsAfter(after(), () => one, 501, 2))
    t.ok(
      endsAfter(
        after(
          times(501, () => one),
          wait(100),
        ),
        () => one,
        101,
        2,
      ),
      'credit returns',
    )
    t.match(after().run(...Array<Buffer>(1_000).fill(one)), SERVED, 'the first of a read is free')
  }
  const entries = (count: number) => settings(...Array<number>(2 * count).fill(WINDOW))
  t.equal(logOf([entries(32), entries(33)]), 'ACK | GOAWAY 0 ENHANCE_YOUR_CALM | over')
})

t.test('CONTINUATION frames of a block (CVE-2024-28182)', async (t) => {
  const inPieces = (count: number) => [
    frame(TYPE.headers, END_STREAM, 1, hpack(pseudo())),
    times(count - 1, () => frame(TYPE.continuation, 0, 1)),
    frame(TYPE.continuation, END_HEADERS, 1),
  ]
  t.equal(logOf(inPieces(8)), 'request 1')
  t.match(logOf(inPieces(9)), CALM)
  t.match(logOf(inPieces(10).slice(0, -1)), CALM, 'before the end of the block')
  const large = () => Peer.greeted({ listBytesMax: 20 * 16_384 })
  t.equal(logOf(inPieces(20), large), 'request 1', 'more if the largest head needs them')
})

t.test('§10.5.1: the decoded list (CVE-2016-1544, CVE-2019-9516, CVE-2026-49975)', async (t) => {
  const small = () => Peer.greeted({ listBytesMax: 1_000 })
  const refused = 'RST 1 ENHANCE_YOUR_CALM'
  // The pseudo-headers count 166 bytes.
  const sized = (bytes: number) => get(1, ['x', 'y'.repeat(bytes - 166 - 33)])
  t.same([logOf([sized(1_000)], small), logOf([sized(1_001)], small)], ['request 1', refused])
  for (const line of [
    ['a', 'b'],
    ['cookie', ''],
    ['', ''],
  ] satisfies Line[]) {
    const withLines = (count: number) => logOf([get(1, ...Array<Line>(count - 4).fill(line))])
    t.same([withLines(20), withLines(21)], ['request 1', refused], `lines like "${line}"`)
  }
  const bomb = hex(`40 0178 7f8107 ${'79'.repeat(1_024)} ${'be'.repeat(100)} 41 0161`)
  t.equal(
    logOf([block(1, bomb), block(3, hex('82 86 84 be'))]),
    `${refused} | request 3`,
    'the table stays right',
  )
  t.equal(logOf([post(1), block(1, bomb)]), `request 1 | ${refused} | cut 1`, 'trailers')
})

t.test('heads that one read decodes for requests that are answered at once', async (t) => {
  const peer = after(get(1))
  peer.onRequest = (stream) => stream.respond('\x89', true)
  peer.run(block(3, hex(`82 86 84 01 0161 40 0178 7fa11e ${'79'.repeat(4_000)}`)))
  const small = (id: number) => block(id, hex('82 86 84 01 0161 be be be be'))
  const log = peer.run(times(100, small, 5))
  t.equal(
    log.match(/request/g)!.length,
    Math.ceil((LIMITS.streamsMax * LIMITS.listBytesMax) / 16_000),
  )
  t.equal(log.match(/REFUSED_STREAM/g)!.length, 95)
  t.match(peer.run(small(301)), /^request 301/, 'the next read is served')
})

t.test('responses that are not read (CVE-2019-9517)', async (t) => {
  const shut = { window: settings(WINDOW, 0), socket: (peer: Peer) => (peer.roomBytes = 0) }
  for (const [what, step] of Object.entries(shut)) {
    const peer = after(step, get(1), send(1, LIMITS.memoryBytesMax))
    t.equal(
      peer.run(get(3), send(3, 1), get(5), cancel(1), get(7)),
      'request 3 | RST 5 REFUSED_STREAM | cut 1 | request 7',
      what,
    )
  }
})

t.test('§5.1: late frames are ignored also after more resets than are remembered', async (t) => {
  const peer = after(times(300, (id) => head(id, [], 0)))
  t.equal(
    peer.run(
      times(300, (id) => [data(id, 'a'), head(id, [])]),
      get(601),
    ),
    'request 601',
  )
})

t.test('the time of a preface or a head counts from its first bytes', async (t) => {
  const peer = new Peer()
  const ageAfter = (bytes: Buffer) => {
    peer.run(wait(1), bytes)
    return Math.max(-1, peer.nowMs - peer.session.headSinceMs)
  }
  const [first, second] = [get(1), frame(TYPE.headers, 0, 3, hpack(pseudo()))]
  const reads: [Buffer, ageMs: number][] = [
    [PREFACE.subarray(0, 1), 0],
    [PREFACE.subarray(1), 1],
    [settings(), -1],
    [first.subarray(0, 4), 0],
    [first.subarray(4, 20), 1],
    [Buffer.concat([first.subarray(20), second]), 0],
    [frame(TYPE.continuation, 0, 3), 1],
    [frame(TYPE.continuation, END_HEADERS, 3), -1],
    [data(3, 'abc').subarray(0, 10), -1],
  ]
  t.same(
    reads.map(([bytes]) => ageAfter(bytes)),
    reads.map(([, ageMs]) => ageMs),
  )
})
