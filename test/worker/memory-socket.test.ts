import { setImmediate } from 'node:timers/promises'
import t from 'tap'
import { MemorySocket } from '../../src/worker/memory-socket.ts'
import { until } from '../helpers/until.ts'

t.test('keeps an answer that arrives during a write', async (t) => {
  const [near, far] = MemorySocket.pair(undefined, false)
  far.once('data', () => far.write('ping'))
  near.once('data', () => near.write('pong'))
  // Both sides have to flow, so that each hears the other at once.
  await setImmediate()
  near.cork()
  near.write('a')
  near.write('b')
  near.uncork()
  let heard = ''
  far.on('data', (bytes: Buffer) => {
    heard += String(bytes)
  })
  await until('the answer', () => heard.endsWith('pong'))
  t.equal(heard, 'abpong')
})
