import { connect, createServer } from 'node:net'
import t from 'tap'
import { SessionLink } from '../../src/host/sessions/session-link.ts'
import { until } from '../helpers/until.ts'
import { pair } from './http/pair.ts'

t.test('keeps a front that reads steadily, and disconnects one that stops', async (t) => {
  const { client: front, served: socket } = await pair(
    t,
    (port) => connect(port, '127.0.0.1').pause(),
    createServer(),
  )
  const nothing = (): undefined => undefined
  const handlers = { frame: nothing, closed: nothing, bytes: nothing }
  const link = new SessionLink(socket, handlers)
  for (let n = 1; n <= 60; n++)
    link.send({ type: 'message', sid: 's', n, data: Buffer.alloc(1_000_000) })
  await until('it is written', () => socket.writableLength > 0)
  let nowMs = 0
  const look = (): void => {
    nowMs += 9_000
    link.check(nowMs)
  }
  for (let i = 0; i < 5; i++) {
    const { bytesWritten } = socket
    await until('the front reads some', () => {
      front.read()
      return socket.bytesWritten > bytesWritten
    })
    look()
    t.notOk(socket.destroyed)
  }
  look()
  look()
  look()
  t.ok(socket.destroyed)
})
