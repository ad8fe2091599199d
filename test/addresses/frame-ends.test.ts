import t from 'tap'
import { FrameEnds } from '../../src/front/forward/frame-ends.ts'

t.test('finds the end of the current frame from any place in a WebSocket', async (t) => {
  const frames = [
    Buffer.of(0x89, 0),
    Buffer.of(0x01, 2, 0x88, 0x88),
    Buffer.of(0x80, 126, 1, 0, ...Buffer.alloc(256, 0x88)),
    Buffer.of(0x82, 127, 0, 0, 0, 0, 0, 0, 1, 1, ...Buffer.alloc(257)),
  ]
  const all = Buffer.concat(frames)
  const ends = [0, 2, 6, 266, 533]
  const found = Array.from(all.keys(), (at) => {
    const follower = new FrameEnds()
    follower.pass(all.subarray(0, at), false)
    return !follower.hasClosed && at + follower.pass(all.subarray(at), true)
  })
  t.strictSame(
    found,
    Array.from(all.keys(), (at) => ends.find((end) => end >= at)),
  )
})
