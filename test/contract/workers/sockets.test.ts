/** Guarantees for handlers of sessions, without a front. */

import { Worker, type WorkerSocket, type WorkerTcpSocket } from 'aries'
import { TestWorkers } from 'aries/testing'
import t from 'tap'
import { until } from '../../helpers/until.ts'

const scratch = new Uint8Array(1)

class Room extends Worker<Record<string, unknown>> {
  readonly #players = new Map<string, WorkerSocket>()

  override fetch(): Response {
    return Response.json([...this.state.entries()])
  }

  override webSocketOpen(ws: WorkerSocket): void {
    this.state.set(ws.id, ws.url)
    this.#players.set(ws.id, ws)
    if (ws.url === '/refused') throw new Error('full')
    if (ws.url === '/turned-away') ws.close(4001)
  }

  override webSocketMessage(ws: WorkerSocket, message: string | Uint8Array): void {
    if (message === 'throw') throw new Error('as asked')
    if (message === 'close') ws.close(4000)
    if (message === 'fill') {
      for (const value of [1, 2, 3]) {
        ws.send(scratch.fill(value))
        ws.send(scratch.buffer)
        ws.send(new DataView(scratch.buffer))
        this.state.set(`bytes ${value}`, scratch)
      }
    }
    if (message === 'all') for (const player of this.#players.values()) player.send('hello')
    if (typeof message !== 'string') ws.send(String(message.buffer.byteLength))
  }

  override webSocketClose(ws: WorkerSocket, code: number): void {
    this.state.delete(ws.id)
    this.state.set('left', [...((this.state.get('left') as string[]) ?? []), `${ws.url} ${code}`])
  }

  override tcpData(socket: WorkerTcpSocket, bytes: Uint8Array): void {
    for (const value of [1, 2, 3]) socket.write(scratch.fill(value))
    socket.write(String(bytes.buffer.byteLength))
    socket.end()
    socket.write('too late')
  }

  override tcpClose(_socket: WorkerTcpSocket, failed: boolean): void {
    this.state.set('tcp', failed)
  }
}

interface Player {
  readonly name: string
  readonly score: number
}

/** Asks for a cookie, and keeps what it knows of each client with its socket. */
class Lobby extends Worker {
  override fetch(request: Request): Response {
    const tag = new URL(request.url).searchParams.get('tag')!
    const tagged = this.webSockets.tagged(tag)
    const names = [...tagged].map((ws) => (ws.getData() as Player).name)
    return Response.json({ names, size: tagged.size })
  }

  override async webSocketOpen(
    ws: WorkerSocket<Player>,
    request: Request,
  ): Promise<Response | undefined> {
    const name = /name=(\w+)/.exec(request.headers.get('cookie') ?? '')?.[1]
    ws.setData({ name: name ?? '', score: 0 })
    ws.setTags(['all', ws.url])
    ws.send('welcome')
    if (name === undefined) return Response.json({ sorry: 'who?' }, { status: 401 })
    if (name === 'large') return new Response('x'.repeat(65_537))
    if (request.headers.get('sec-websocket-protocol')?.includes('v2')) ws.setProtocol('v2')
    return undefined
  }

  override webSocketMessage(ws: WorkerSocket<Player>, message: string | Uint8Array): void {
    const { name, score } = ws.getData()!
    if (message === 'win') ws.setData({ name, score: score + 1 })
    if (message === 'go') ws.setTags(['all', 'all', 'gone'])
    if (message === 'data') ws.send(JSON.stringify([ws.getData(), ws.getTags(), ws.getProtocol()]))
    if (message === 'lose') {
      ws.setData({ name, score: -1 })
      ws.setTags([])
      ws.setData({ name, score: -2 })
      throw new Error('as asked')
    }
    if (message === 'each') {
      for (const one of this.webSockets.tagged('all')) one.setTags([...one.getTags(), 'more'])
    }
  }

  override webSocketClose(ws: WorkerSocket<Player>, code: number): void {
    const { name, score } = ws.getData()!
    this.state.set(name, [code, score, ...ws.getTags()])
  }

  left(): unknown {
    return [...this.state.entries()]
  }

  /** The error of what a worker must not attach. */
  refused(what: string): string {
    const [ws] = this.webSockets
    try {
      if (what === 'large') ws!.setData('x'.repeat(24_576))
      if (what === 'function') ws!.setData({ name: () => 'a name' })
      if (what === 'tags') ws!.setTags(Array.from({ length: 17 }, (_, i) => `tag ${i}`))
      if (what === 'tag') ws!.setTags([''])
      if (what === 'protocol') ws!.setProtocol('v2')
      return 'nothing'
    } catch (error) {
      return String(error)
    }
  }
}

const ann = { headers: { cookie: 'name=ann', 'sec-websocket-protocol': 'v1, v2' } }
const bob = { headers: { cookie: 'name=bob', 'sec-websocket-protocol': 'v1, v3' } }

t.test('a worker answers a request for a WebSocket with a response', async (t) => {
  const lobby = new TestWorkers({ lobby: Lobby }).get('lobby', 'a')
  const client = await lobby.connect('/')
  t.equal(client.response?.status, 401)
  t.same(await client.response?.json(), { sorry: 'who?' })
  t.same([client.messages, client.closed?.code], [[], 1006])
  const large = await lobby.connect('/', { headers: { cookie: 'name=large' } })
  t.match(large.closed?.reason, /at most 65536 bytes/)
  t.same(await (await lobby.fetch('/?tag=all')).json(), { names: [], size: 0 })
  t.same(await lobby.call.left(), [], 'it never was a client')
})

t.test('an attachment moves with its WebSocket, and is undone with a failed turn', async (t) => {
  const lobby = new TestWorkers({ lobby: Lobby }).get('lobby', 'a')
  const clients = [await lobby.connect('/one', ann), await lobby.connect('/two', bob)] as const
  const tagged = async (tag: string): Promise<unknown> => (await lobby.fetch(`/?tag=${tag}`)).json()
  t.same(await tagged('all'), { names: ['ann', 'bob'], size: 2 })
  await clients[0].send('win')
  await clients[0].send('go')
  await lobby.move()
  await clients[0].send('data')
  await clients[1].send('data')
  t.same(
    clients.map(({ messages }) => JSON.parse(String(messages[1]))),
    [
      [{ name: 'ann', score: 1 }, ['all', 'gone'], 'v2'],
      [{ name: 'bob', score: 0 }, ['all', '/two'], 'v1'],
    ],
  )
  t.same(await tagged('/one'), { names: [], size: 0 })
  t.same(await tagged('gone'), { names: ['ann'], size: 1 })
  await clients[1].send('each')
  t.same(await tagged('more'), { names: ['ann', 'bob'], size: 2 })
  await clients[0].send('lose')
  t.same(await tagged('all'), { names: ['bob'], size: 1 }, 'the turn that threw ended its client')
  const left = [['ann', [1011, 1, 'all', 'gone', 'more']]]
  t.same(await lobby.call.left(), left, 'it is known until then, without the changes of that turn')
})

t.test('refuses invalid attachments and tags with the reason', async (t) => {
  const lobby = new TestWorkers({ lobby: Lobby }).get('lobby', 'a')
  await lobby.connect('/', ann)
  t.match(await lobby.call.refused('large'), /at most 24576 bytes, not 24579/)
  t.match(await lobby.call.refused('function'), /cannot be copied: a function is not data/)
  t.match(await lobby.call.refused('tags'), /at most 16 tags, not 17/)
  t.match(await lobby.call.refused('tag'), /1 to 256 characters/)
  t.match(await lobby.call.refused('protocol'), /only `webSocketOpen`/)
})

const roomOf = () => new TestWorkers({ room: Room }).get('room', 'r')

t.test('a worker is told once of each closed client', async (t) => {
  const room = roomOf()
  for (const message of ['throw', 'close']) await (await room.connect(`/${message}`)).send(message)
  await (await room.connect('/leaves')).close(4002)
  for (const url of ['/refused', '/turned-away']) t.ok((await room.connect(url)).closed)
  const left = ['/throw 1011', '/close 4000', '/leaves 4002', '/turned-away 4001']
  t.same(await (await room.fetch('/')).json(), [['left', left]], 'nobody is left behind')
})

t.test('a message to a closed client does not disturb the others', async (t) => {
  const room = roomOf()
  const [ann, bob] = [await room.connect('/ann'), await room.connect('/bob')]
  await bob.close()
  await ann.send('all')
  t.same([ann.messages, ann.closed, bob.messages], [['hello'], undefined, []])
})

t.test('bytes count as they are when they are handed over', async (t) => {
  const room = roomOf()
  const client = await room.connect()
  await client.send('fill')
  const sent = client.messages.map((message) => (message as Uint8Array)[0])
  t.same(sent, [1, 1, 1, 2, 2, 2, 3, 3, 3])
  const state = new Map((await (await room.fetch('/')).json()) as [string, unknown][])
  for (const value of [1, 2, 3]) t.same(state.get(`bytes ${value}`), { 0: value })
  const raw = await room.connectTcp()
  await raw.send('four')
  t.equal(raw.text, '\u0001\u0002\u00034')
})

t.test('received bytes have a buffer of their own', async (t) => {
  const client = await roomOf().connect()
  await client.send(Buffer.from('seven b'))
  t.same(client.messages, ['7'])
})

class Clock extends Worker {
  #count = 0
  #timer: NodeJS.Timeout | undefined

  override start(): void {
    this.#timer = setInterval(() => {
      this.#count++
      for (const ws of this.webSockets) {
        ws.send(String(this.#count))
        if (this.#count === 3) ws.close(4003)
        ws.send('too late')
      }
      for (const socket of this.tcpSockets) {
        if (this.#count < 3) socket.write(String(this.#count))
        else socket.end('end')
      }
    }, 5).unref()
  }

  override stop(): void {
    clearInterval(this.#timer)
  }

  override fetch(): Response {
    return new Response()
  }

  override webSocketOpen(): void {}
  override tcpOpen(): void {}
}

t.test('a timer speaks to the clients', async (t) => {
  const browser = await new TestWorkers({ clock: Clock }).get('clock', 'a').connect('/')
  await until('closed', () => browser.closed !== undefined)
  t.match(browser.closed, { code: 4003 })
  const said = browser.messages.filter((message) => message !== 'too late')
  t.equal(said.at(-1), '3')
  t.equal(browser.messages.at(-1), '3', 'nothing follows the end')
})

/** Writes more to its clients than they take at once. */
class Pourer extends Worker {
  override fetch(request: Request): Response {
    this.#pour()
    if (request.method === 'DELETE') throw new Error('as asked')
    return new Response()
  }

  override stop(): void {
    this.#pour()
  }

  override tcpOpen(): void {}

  override tcpData(): void {
    this.state.set('fails', true)
  }

  override tcpDrain(socket: WorkerTcpSocket): void {
    if (this.state.has('fails')) throw new Error('as asked')
    socket.write(`drained, of ${this.tcpSockets.size}`)
  }

  #pour(): void {
    for (const socket of this.tcpSockets) socket.write(new Uint8Array(300_000))
  }
}

t.test('a worker is told once that a client has received everything', async (t) => {
  const pourer = new TestWorkers({ pourer: Pourer }).get('pourer', 'a')
  const clients = [await pourer.connectTcp(), await pourer.connectTcp()]
  const turns: (() => Promise<unknown>)[] = [
    () => pourer.fetch('/'),
    () => t.rejects(pourer.fetch('/', { method: 'DELETE' }), /as asked/),
    () => pourer.move(),
  ]
  for (const [i, turn] of turns.entries()) {
    await turn()
    const heard = (): number[] => clients.map(({ text }) => text.split('drained, of 2').length - 1)
    await until('it hears', () => heard().every((times) => times > i))
    t.same(heard(), [i + 1, i + 1])
  }
  await clients[0]!.send('fail')
  await pourer.fetch('/')
  await until('the clients are cut', () => clients.every(({ closed }) => closed?.code === 1011))
})

t.test('bytes that a timer writes count as buffered', async (t) => {
  let written = 0
  class Fountain extends Pourer {
    override tcpData(socket?: WorkerTcpSocket): void {
      setTimeout(() => {
        while (written < 9_000_000 && socket!.write(new Uint8Array(10_000))) written += 10_000
      })
    }
  }
  await (await new TestWorkers({ fountain: Fountain }).get('fountain', 'a').connectTcp()).send('go')
  await until('it has written', () => written > 0)
  t.equal(written, 260_000)
})
