import t from 'tap'
import {
  encodeFrame,
  type Frame,
  FrameBatch,
  FrameDecoder,
} from '../../src/wire/sessions/session-frames.ts'

const LONG = 'ä'.repeat(1_000)
const bytes = Buffer.alloc(600_000, 7)

const message = (sid: string, n: number, data: string | Uint8Array): Frame => {
  return { type: 'message', sid, n, data }
}

/** Sends the frames as one batch. Returns its size and what the other end reads. */
function exchange(batch: FrameBatch, decoder: FrameDecoder, frames: readonly Frame[]) {
  for (const frame of frames) batch.add(frame)
  const sent = batch.take() ?? Buffer.alloc(0)
  return { size: sent.length, read: decoder.push(sent) }
}

t.test('data with several receivers is sent once, and all messages stay in order', async (t) => {
  const [batch, decoder] = [new FrameBatch(() => undefined), new FrameDecoder()]
  const frames = Array.from({ length: 100 }, (_, i) => `s${i}`).flatMap((sid) => [
    message(sid, 1, LONG),
    message(sid, 2, 'short'),
    message(sid, 3, bytes),
    message(sid, 4, LONG),
  ])
  const first = exchange(batch, decoder, frames)
  t.same(first.read, frames)
  t.ok(first.size < 2 * bytes.length)
  t.equal(decoder.push(Buffer.alloc(0)).length, 0)

  const later = exchange(batch, decoder, [message('late', 1, bytes)])
  t.same(later.read, [message('late', 1, bytes)])
  t.ok(later.size < 200, 'the other end still has it')
  batch.dropUnusedData()
  batch.dropUnusedData()
  t.same(exchange(batch, decoder, []).read, [])
  t.ok(exchange(batch, decoder, [message('late', 2, bytes)]).size > bytes.length)
})

t.test('a short message to many clients is sent once, with its receivers', async (t) => {
  const [batch, decoder] = [new FrameBatch(() => undefined), new FrameDecoder()]
  const short = Buffer.alloc(500, 7)
  const said: Frame = { type: 'accept', sid: 's5', protocol: '' }
  const frames = Array.from({ length: 20_000 }, (_, i) => `s${i % 10_000}`).flatMap((sid, i) => {
    const messages = [message(sid, i, short), message(sid, i + 1, `${i % 2} and so on`)]
    return i === 5 ? [said, ...messages] : messages
  })
  const { size, read } = exchange(batch, decoder, frames)
  t.same(read, frames)
  t.ok(size < frames.length * 15, `${size}`)
})

t.test('a frame whose lists do not fit each other is refused', async (t) => {
  const whole = { type: 'messages', sids: ['a'], numbers: [1], places: [0], data: ['x'] } as const
  const read = (part: object) => new FrameDecoder().push(encodeFrame({ ...whole, ...part }))
  t.same(read({}), [message('a', 1, 'x')])
  for (const part of [{ numbers: [] }, { places: [] }, { places: [1] }, { data: [1] }]) {
    t.throws(() => read(part), /message/, JSON.stringify(part))
  }
})

t.test('a long message arrives in parts', async (t) => {
  const [batch, decoder] = [new FrameBatch(() => undefined), new FrameDecoder(300_000)]
  const text = `${'x'.repeat(262_143)}ö${'y'.repeat(9_000_000)}`
  const frames = [message('a', 1, text), message('a', 2, bytes), message('a', 3, '')]
  t.same(exchange(batch, decoder, frames).read, frames)
})
