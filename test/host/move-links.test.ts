import { connect, createServer } from 'node:net'
import { duplexPair } from 'node:stream'
import t, { type Test } from 'tap'
import { createLogger } from '../../src/base/log.ts'
import { realWorld } from '../../src/base/world.ts'
import { HostConnection, MoveLinks } from '../../src/host/moves/host-link.ts'
import { encodeMessage, TO_SOURCE, type ToSource } from '../../src/host/moves/protocol/messages.ts'
import { nodeTransport } from '../../src/net/node-transport.ts'
import type { HostAddress } from '../../src/wire/headers.ts'
import { Links } from '../../src/wire/links.ts'
import { FakeTarget } from '../helpers/fake-target.ts'
import { log } from '../helpers/log.ts'
import { listen } from '../helpers/servers.ts'
import { until } from '../helpers/until.ts'

/** Links, and somebody to connect to. */
async function start(t: Test) {
  const { clock } = realWorld
  const tokens = { sent: 'first', tlsKey: undefined }
  const links = new MoveLinks(
    { clock, links: new Links(nodeTransport, tokens), log },
    { fenceTimeoutMs: 60_000 },
  )
  const target = new FakeTarget(() => undefined)
  t.teardown(() => {
    links.close()
    target.stop()
  })
  const to: HostAddress = await target.start('n2')
  return { links, to, tokens }
}

t.test('is not reused with another key', async (t) => {
  const { links, to, tokens } = await start(t)
  const link = await links.connect(to)
  tokens.sent = 'second'
  links.keep(link)
  t.equal(links.take(to), undefined)
})

t.test('waits for a target that stalls, as long as for its commit', async (t) => {
  const { links, to } = await start(t)
  const stalling = createServer((socket) => {
    setTimeout(() => socket.pipe(connect(to).on('error', () => {})).pipe(socket), 2_500)
  })
  const { port } = await listen(t, stalling)
  t.ok((await links.connect({ ...to, port })).isOpen)
})

t.test('keeps a limited number, and none when the host ends', async (t) => {
  const { links, to } = await start(t)
  const all = []
  for (let i = 0; i < 40; i++) all.push(await links.connect(to))
  for (const link of all) links.keep(link)
  t.equal(all.filter(({ isOpen }) => isOpen).length, 32)
  links.close()
  t.notOk(all.some(({ isOpen }) => isOpen))
  const late = await links.connect(to)
  links.keep(late)
  t.notOk(late.isOpen)
})

t.test('an error in a handler closes the connection and is logged', async (t) => {
  const lines: string[] = []
  const log = createLogger({ role: 'cli', id: 'test' }, 'warn', {
    write: (line) => void lines.push(line),
  })
  const [socket, peer] = duplexPair()
  const message = (): never => {
    throw new TypeError('a mistake')
  }
  let isClosed = false
  const closed = (): void => {
    isClosed = true
  }
  new HostConnection(socket, { message, closed }, TO_SOURCE, log)
  const applied: ToSource = { type: 'applied', n: 1 }
  for (const piece of encodeMessage(applied)) peer.write(piece)
  await until('the close', () => isClosed)
  t.match(
    lines.map((line) => JSON.parse(line)),
    [{ level: 'error', err: { message: 'a mistake' } }],
  )
})
