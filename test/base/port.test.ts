import { MessageChannel, type MessagePort } from 'node:worker_threads'
import t, { type Test } from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { Port } from '../../src/base/port.ts'
import { VirtualClock } from '../../src/base/virtual-clock.ts'

function connected(t: Test) {
  const { port1, port2 } = new MessageChannel()
  t.teardown(() => port1.close())
  const seen: string[] = []
  const held = Promise.withResolvers<string>()
  const methods = {
    note: ({ text }: { text: string }) => seen.push(text),
    held: () => held.promise,
    alsoHeld: () => held.promise,
    refuse: () => Promise.reject(new AriesError('ARIES_E_NOT_OWNER', 'not here')),
    crash: () => JSON.parse('{') as never,
    close: ({ port }: { port: MessagePort }) => port.close(),
  }
  const server = new Port(port2)
  server.serve(methods)
  port2.on('message', server.receive)
  const clock = new VirtualClock()
  const port = new Port<typeof methods>(port1, { clock, ms: 100, error: () => new Error('late') })
  port1.on('message', port.receive)
  return { port, channel: port1, clock, seen, release: held.resolve }
}

t.test('messages keep their order, and each answer finds its call', async (t) => {
  const { port, channel, seen, release } = connected(t)
  const first = port.call('held')
  port.tell('note', { text: 'a' })
  for (const foreign of [null, 'ready', { type: 'toString', call: 1 }]) channel.postMessage(foreign)
  t.equal(await port.call('note', { text: 'b' }), 2)
  t.same(seen, ['a', 'b'])
  release('later')
  t.equal(await first, 'later')
})

t.test('errors keep their code and message', async (t) => {
  const { port } = connected(t)
  await t.rejects(port.call('refuse'), { code: 'ARIES_E_NOT_OWNER', message: 'not here' })
  await t.rejects(port.call('crash'), { code: 'ARIES_E_INTERNAL', message: /JSON/ })
})

t.test('rejects a call with a MessagePort unless it is transferred', async (t) => {
  const { port } = connected(t)
  const { port1 } = new MessageChannel()
  await t.rejects(port.call('close', { port: port1 }), { name: 'DataCloneError' })
  await t.resolves(port.call('close', { port: port1 }, [port1]))
})

t.test('a call ends by its time limit, when it is abandoned, and with the port', async (t) => {
  const { port, clock } = connected(t)
  const late = t.rejects(port.call('held'), { message: 'late' })
  clock.runUntil(100)
  const abandoned = t.rejects(port.call('held'), { message: 'abandoned' })
  const closed = t.rejects(port.call('alsoHeld'), { message: 'closed' })
  port.abandon(['held'], new Error('abandoned'))
  port.close(new Error('closed'))
  await Promise.all([late, abandoned, closed])
  await t.rejects(port.call('refuse'), { message: 'closed' })
})
