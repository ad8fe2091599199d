import { PassThrough } from 'node:stream'
import t from 'tap'
import { WebSocket } from 'ws'
import { partialMessage } from '../../src/front/addresses/partial-message.ts'

function frame(first: number, text: string): Buffer {
  const { length } = text
  const mask = Buffer.from([1, 2, 3, 4])
  const long = Buffer.from([0xff, 0, 0, 0, 0, 0, length >> 16, (length >> 8) & 0xff, length & 0xff])
  const medium = Buffer.from([0xfe, length >> 8, length & 0xff])
  const size = length < 126 ? Buffer.of(0x80 | length) : length < 65_536 ? medium : long
  const payload = Buffer.from(text).map((byte, i) => byte ^ mask[i % 4]!)
  return Buffer.concat([Buffer.of(first), size, mask, payload])
}

/** A server's WebSocket that has read the bytes. */
function reading(bytes: Buffer, events: string[]): WebSocket {
  const ws = new WebSocket(null as never, undefined, { autoPong: false } as never)
  const socket = new PassThrough()
  ;(ws as unknown as { setSocket(...args: unknown[]): void }).setSocket(socket, Buffer.alloc(0), {})
  ws.on('message', (data, isBinary) => events.push(`${isBinary} ${data as Buffer}`))
  ws.on('ping', (data) => events.push(`ping ${data}`))
  ws.on('error', ({ message }) => events.push(message))
  socket.emit('data', Buffer.from(bytes))
  return ws
}

t.test('a new WebSocket goes on at any byte of a stream', async (t) => {
  const [medium, long] = ['m'.repeat(130), 'l'.repeat(65_540)]
  const frames = [
    frame(0x81, 'whole'),
    frame(0x02, 'first '),
    frame(0x89, 'between'),
    frame(0x00, ''),
    frame(0x80, medium),
    frame(0x01, ''),
    frame(0x80, long),
    frame(0x82, ''),
  ]
  const all = Buffer.concat(frames)
  const wanted = ['false whole', 'ping between', `true first ${medium}`, `false ${long}`, 'true ']
  const cuts = Array.from(all.keys()).filter((cut) => cut < 260 || cut > all.length - 20)
  const wrong = cuts.filter((cut) => {
    const events: string[] = []
    const rest = partialMessage(reading(all.subarray(0, cut), events))
    reading(Buffer.concat([...rest, all.subarray(cut)]), events)
    return events.join() !== wanted.join()
  })
  t.strictSame(wrong, [])
})
