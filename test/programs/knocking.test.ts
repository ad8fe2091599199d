/** A node probes a busy copy each second, for as long as the copy lives. */
import { getEventListeners, once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import t from 'tap'
import { knock } from '../../src/programs/knocking.ts'
import { listen } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

const doorAt = (port: number) => ({ host: '127.0.0.1', port, sendProxy: undefined })

await t.test('a probe that is over leaves nothing at its signal', async (t) => {
  const { port, kill } = await listen(t, createServer())
  const { signal } = new AbortController()
  t.equal(await knock(doorAt(port), signal), 'answered')
  await kill()
  t.equal(await knock(doorAt(port), signal), 'broken')
  await until('no listener is left', () => getEventListeners(signal, 'abort').length === 0)
})

await t.test('the signal ends a probe that the program leaves open', async (t) => {
  const server = createServer({ allowHalfOpen: true })
  const { port } = await listen(t, server)
  const over = new AbortController()
  const result = knock(doorAt(port), over.signal)
  const [socket] = (await once(server, 'connection')) as [Socket]
  await once(socket.resume(), 'end')
  over.abort()
  t.equal(await result, 'unanswered')
  t.equal(await knock(doorAt(port), over.signal), 'unanswered')
})
