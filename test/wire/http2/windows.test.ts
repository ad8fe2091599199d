/** Flow control (RFC 9113 §5.2, §6.9): how streams share a connection, and how much it holds. */
import t from 'tap'
import { END_STREAM, frame, TYPE } from '../../helpers/http2-frames.ts'
import {
  cancel,
  data,
  get,
  grow,
  head,
  logOf,
  MAX,
  on,
  Peer,
  post,
  respond,
  type Step,
  send,
  settings,
  times,
  WINDOW,
  wait,
} from './peer.ts'

const FRAME = 16_384
/** The window of a connection. */
const CONNECTION = 8_388_608
const OPEN = [settings(WINDOW, MAX), grow(0, MAX - 65_535)]

const pause = (id: number) => on(id, (stream) => stream.pause())
const resume = (id: number) => on(id, (stream) => stream.resume())
/** The socket takes so many frames. */
const room =
  (frames: number): Step =>
  (peer) => {
    peer.roomBytes = frames * FRAME
    peer.session.drained()
  }
const turns = (log: string) => Array.from(log.matchAll(/DATA (\d+)/g), ([, id]) => id).join(' ')

t.test('streams send in turn', async (t) => {
  const bodies = [send(1, 4 * FRAME), send(3, 2 * FRAME), send(5, 10)]
  const peer = Peer.greeted()
  t.equal(
    turns(peer.run(...OPEN, times(4, get), room(0), ...bodies)),
    '',
    'none while the socket is full',
  )
  t.equal(turns(peer.run(room(1))), '1')
  t.equal(turns(peer.run(send(7, 10), room(9))), '3 5 1 7 3 1 1', 'a small one waits for one round')

  const narrow = Peer.greeted()
  narrow.run(times(4, get), send(7, 65_535), ...bodies)
  const updates = times(5, () => grow(0, FRAME))
  t.equal(turns(narrow.run(updates)), '1 3 5 1 3 1', 'also for the window of the connection')
})

t.test('a stream that is blocked or cancelled holds no other back', async (t) => {
  const peer = Peer.greeted()
  peer.run(settings(WINDOW, 0), times(3, get), room(0), send(1, 9), send(3, 9), send(5, 9))
  t.equal(turns(peer.run(grow(3, 9), grow(5, 9), cancel(3), room(1))), '5')
  t.equal(peer.session.sendWindow.queuedBytes, 9)
})

t.test('a body keeps its order, however windows cut its pieces', async (t) => {
  const peer = Peer.greeted()
  const write = (text: string) => on(1, (stream) => stream.write(Buffer.from(text)))
  peer.run(
    settings(WINDOW, 0),
    get(1),
    ...['ab', 'cdefg', '', 'h', 'ij'].map(write),
    send(1, 'klm'),
  )
  t.match(
    peer.run(...[1, 1, 2, 5, 9].map((bytes) => grow(1, bytes))),
    /DATA 1 4 END \| closed 1 \| drained 1$/,
  )
  t.equal(peer.received, 'abcdefghijklm')
})

t.test('progress is that of the socket only for a stream that waits for it', async (t) => {
  const peer = Peer.greeted()
  peer.run(settings(WINDOW, 0), times(3, get), room(0), grow(1, MAX), grow(3, MAX))
  peer.run(send(1, FRAME), send(3, 9), send(5, 9), room(1))
  t.same(
    [3, 5].map((id) => peer.streams.get(id)!.progress > 0),
    [true, false],
  )
})

t.test('§6.9.1: a client may fill the window of a stream, and no more', async (t) => {
  const full = [post(1), pause(1), times(3, () => data(1, FRAME))]
  t.equal(logOf([...full, data(1, FRAME - 1), resume(1)]), 'request 1 | WINDOW 1 65535')
  const error = 'request 1 | RST 1 FLOW_CONTROL_ERROR | cut 1'
  t.equal(logOf([...full, data(1, FRAME)]), error)
  t.equal(
    logOf([...full, frame(TYPE.data, 8, 1, Buffer.alloc(FRAME, 255))]),
    error,
    '§6.1: padding counts',
  )
})

t.test('§5.1, §6.8, §6.9: all DATA counts for the connection, and is given back', async (t) => {
  const cases: Record<string, Step[]> = {
    'that is taken': [post(3)],
    'after a reset by the server': [post(3), grow(3, 0)],
    'after a reset by the client': [post(3), cancel(3)],
    'after END_STREAM': [get(3)],
    'of a malformed request': [head(3, [], 0)],
    'after GOAWAY': [get(1), ({ session }) => session.end(), post(3)],
  }
  // So slowly that no window grows.
  const read = [wait(500), frame(TYPE.data, 8, 3, Buffer.alloc(FRAME, 255))]
  const reads = Array.from({ length: 257 }, () => read).flat()
  for (const [what, steps] of Object.entries(cases)) {
    t.match(Peer.greeted().run(...steps, ...reads), new RegExp(`WINDOW 0 ${257 * FRAME}$`), what)
  }
})

/** Uploads fast until the window has grown, and returns what the stream takes after its target has stalled. */
function stall(peer: Peer, id: number): number {
  peer.run(post(id), () => peer.upload(id, 10_000_000), pause(id))
  peer.pieces.length = 0
  return peer.upload(id, MAX)
}

t.test('the window of a body that is taken fast grows up to 4 MiB, by WINDOW_UPDATE', async (t) => {
  const peer = Peer.greeted({ memoryBytesMax: 10_000_000 })
  const { receiveWindow } = peer.session
  peer.run(post(1))
  for (let i = 0; i < 5; i++) peer.run(wait(500), () => peer.upload(1, 65_535))
  t.equal(receiveWindow.extraBytes, 0, 'not for a slow one')
  t.notMatch(
    peer.run(() => peer.upload(1, 14_000_000)),
    /SETTINGS|RST|GOAWAY/,
  )
  t.equal(receiveWindow.extraBytes, 4_194_304 - 65_535)
  for (let i = 0; i < 400; i++) peer.run(wait(500), () => peer.upload(1, 2 * FRAME))
  t.equal(receiveWindow.extraBytes, 0, 'it shrinks when the body slows down')
  t.match(
    peer.run(post(3), () => peer.upload(3, 2 * FRAME)),
    /WINDOW 3 4161537/,
    'a later body grows in one step',
  )
  peer.run(data(3, '', END_STREAM))
  t.equal(receiveWindow.extraBytes, 0, 'and needs nothing after its end')
})

t.test('bodies that stall after their windows have grown block no other', async (t) => {
  const peer = Peer.greeted({ streamsMax: 100, memoryBytesMax: 10_000_000 })
  const held = Array.from({ length: 12 }, (_, i) => stall(peer, 1 + 2 * i))
  t.ok(held[0]! > 2_000_000 && held[3]! > 300_000, 'each leaves a part for the next')
  for (let id = 25; id < 199; id += 2) peer.run(post(id), pause(id), () => peer.upload(id, MAX))
  peer.run(post(199))
  t.equal(peer.upload(199, 10_000_000), 10_000_000)
  peer.run(wait(1_000), times(100, cancel))
  t.match(peer.session.receiveWindow, { extraBytes: 0, heldBytes: 0 })
})

t.test(
  'a client that has missed a larger first window gets an update within the default one',
  async (t) => {
    t.match(
      Peer.greeted({ windowBytes: 1_000_000 }).run(
        post(1),
        times(3, () => data(1, FRAME)),
      ),
      /WINDOW 1/,
    )
  },
)

t.test('held bodies block no other, until they fill the memory of the connection', async (t) => {
  const memoryBytesMax = 2_000_000
  const ids = Array.from({ length: 200 }, (_, i) => 1 + 2 * i)
  const filled = () => {
    const peer = Peer.greeted({ streamsMax: 201, memoryBytesMax, resetsBurst: 200 })
    peer.run(times(201, post), ...ids.map(pause))
    return { peer, sent: ids.map((id) => peer.upload(id, MAX)) }
  }
  const { peer, sent } = filled()
  t.same(sent.slice(0, 30), Array(30).fill(65_535))
  t.equal(
    sent.reduce((sum, bytes) => sum + bytes),
    memoryBytesMax + CONNECTION,
  )
  t.same(peer.pieces, [])
  t.match(peer.run(data(401, 1)), /GOAWAY 401 FLOW_CONTROL_ERROR/, '§6.9.1')
  for (const release of [resume, cancel]) {
    const { peer } = filled()
    peer.run(...ids.map((id) => release(id)))
    t.equal(peer.session.receiveWindow.heldBytes, 0, release.name)
    t.equal(peer.upload(401, 65_535), 65_535)
  }
})

t.test('the end of a request waits behind its held body', async (t) => {
  const held = [post(1), pause(1), data(1, 'ab'), data(1, 'c'), head(1, [['d', 'e']])]
  t.equal(logOf(held), 'request 1')
  t.equal(logOf([...held, resume(1), resume(1)]), 'request 1 | ended 1 abc d e')
  t.equal(logOf([...held, cancel(1), resume(1)]), 'request 1 | cut 1')
  t.equal(
    logOf([...held, respond(1, 204, true), resume(1)]),
    'request 1 | HEADERS 1 :status=204 END | closed 1 | ended 1 abc d e',
  )
})

t.test('tiny DATA frames are merged while they wait, and keep no read in memory', async (t) => {
  const peer = Peer.greeted()
  const read = times(20_001, () => data(1, 'a'))
  const log = peer.run(post(1), pause(1), read, data(1, '', END_STREAM), resume(1))
  t.equal(log, 'request 1 | ended 1 20001B')
  t.ok(peer.pieces.length < 400, `${peer.pieces.length} pieces`)
  t.notOk(peer.pieces.some(({ buffer }) => buffer === read.buffer))
})
