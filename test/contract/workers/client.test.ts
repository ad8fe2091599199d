import { once } from 'node:events'
import { createServer, type Socket } from 'node:net'
import { mock } from 'node:test'
import { type Connection, type ConnectOptions, connect } from 'aries/client'
import t, { type Test } from 'tap'
import { WebSocketServer, WebSocket as Ws } from 'ws'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'

/** Says to clients what a front would say, as far as a test needs it. */
class Front {
  /** What clients said, with the connection on which they said it. */
  readonly heard: string[] = []
  readonly closes: string[] = []
  /** The protocols that each connection offered. */
  readonly offers: string[][] = []
  readonly url: string
  /** What it says first. Undefined: nothing, and the client waits. */
  greeting: string | undefined = 's1.token '
  onOpen: (ws: Ws) => void = () => undefined
  onMessage: (ws: Ws, text: string) => void = () => undefined
  readonly port: number
  #server: WebSocketServer | undefined

  constructor(port: number) {
    this.port = port
    this.url = `ws://127.0.0.1:${port}/room`
  }

  static async start(t: Test): Promise<Front> {
    const front = new Front((await freePorts(1))[0]!)
    await front.start()
    t.teardown(() => front.stop())
    return front
  }

  async start(): Promise<void> {
    const server = new WebSocketServer({ port: this.port, host: '127.0.0.1' })
    this.#server = server
    server.on('connection', (ws, request) => {
      const n = this.offers.push(request.headers['sec-websocket-protocol']!.split(', '))
      let handled = 0
      ws.on('message', (data: Buffer, isBinary) => {
        const text = isBinary ? `bytes ${[...data].join()}` : data.toString()
        if (isBinary || text.startsWith('m')) ws.send(`a${++handled}`)
        this.heard.push(`${n} ${text}`)
        this.onMessage(ws, text)
      })
      ws.on('close', (code, reason) => this.closes.push(`${n} ${code} ${reason.toString()}`.trim()))
      if (this.greeting !== undefined) ws.send(this.greeting)
      this.onOpen(ws)
    })
    await once(server, 'listening')
  }

  /** Without a close frame, as when its process dies. */
  async stop(): Promise<void> {
    for (const ws of this.#server?.clients ?? []) ws.terminate()
    await new Promise((resolve) => this.#server?.close(resolve))
  }
}

interface Followed {
  readonly client: Connection<unknown>
  readonly events: string[]
}

/** A client, with what its handlers were told. */
function follow(
  t: Test,
  url: Parameters<typeof connect>[0],
  options: ConnectOptions<unknown> = {},
): Followed {
  const events: string[] = []
  const client = connect(url, {
    onOnline: (is) => events.push(is ? 'online' : 'offline'),
    onClose: (code, reason) => events.push(`closed ${code} ${reason}`.trim()),
    ...options,
  })
  t.teardown(async () => {
    client.close()
    await until('closed', () => events.some((event) => event.startsWith('closed')))
  })
  return { client, events }
}

t.test('reconnects with sockets of `ws`, whose errors have no other handler', async (t) => {
  const front = new Front((await freePorts(1))[0]!)
  let attempts = 0
  class Counted extends Ws {
    constructor(url: string | URL, protocols: string[]) {
      super(url, protocols)
      attempts++
    }
  }
  const { events } = follow(t, front.url, { WebSocket: Counted })
  await until('it has tried twice', () => attempts > 2)
  await front.start()
  t.teardown(() => front.stop())
  await until('connected', () => events.includes('online'))
  t.same(events, ['offline', 'online'])
})

t.test('looking at `calls` calls nothing', async (t) => {
  const front = await Front.start(t)
  const { client } = follow(t, front.url)
  const { calls } = client
  t.equal(await Promise.resolve(calls), calls)
  t.equal(JSON.stringify(client), '{"waiting":0,"calls":{}}')
  t.equal(String(calls as unknown), '[object Object]')
  t.equal(client.waiting, 0)
})

t.test('sends bytes as they were when `send` was called', async (t) => {
  const front = await Front.start(t)
  const { client, events } = follow(t, front.url)
  const bytes = new Uint8Array(3)
  const send = (value: number): void => {
    client.send(bytes.fill(value).subarray(1))
    client.send(bytes.buffer)
  }
  send(1)
  await until('connected', () => events.includes('online'))
  send(2)
  bytes.fill(3)
  await until('all have arrived', () => front.heard.length === 4)
  t.same(front.heard, ['1 bytes 1,1', '1 bytes 1,1,1', '1 bytes 2,2', '1 bytes 2,2,2'])
})

t.test('refuses invalid messages, close codes and reasons', async (t) => {
  const front = await Front.start(t)
  const { client } = follow(t, front.url)
  for (const message of [5, undefined, { a: 1 }]) {
    t.throws(() => client.send(message as unknown as string), /text or bytes/)
  }
  for (const code of [0, 999, 1001, 1005, 5000]) t.throws(() => client.close(code), RangeError)
  t.throws(() => client.close(4000, 'ö'.repeat(62)), /at most 123 bytes/)
  client.send('goes on')
  await until('the message', () => front.heard.length === 1)
})

t.test('asks for its URL and its protocols before each attempt', async (t) => {
  const front = await Front.start(t)
  let asked = 0
  const url = async (): Promise<string> => {
    if (++asked === 1) throw new Error('the service for tokens is away')
    return `${front.url}?token=${asked}`
  }
  const { events } = follow(t, url, { protocols: () => [`token-${asked}`] })
  await until('connected', () => events.includes('online'))
  await front.stop()
  await front.start()
  await until('connected again', () => events.at(-1) === 'online' && events.length > 2)
  const [first, second] = [front.offers.at(0)!, front.offers.at(-1)!]
  t.equal(first.at(-1), 'token-2')
  t.match(second.at(-1), /^token-[3-9]$/)
})

t.test('reports an invalid URL from a function', async (t) => {
  const { events } = follow(t, () => 'a path')
  await until('closed', () => events.length === 2)
  t.match(events[1], /^closed 1006 .*Error/)
  t.throws(() => connect('a path'), { name: 'SyntaxError' })
})

t.test('may be closed in its own handlers, and again', async (t) => {
  const [port] = await freePorts(1)
  const url = `ws://127.0.0.1:${port}/`
  const events: string[] = []
  const first: Connection<unknown> = connect(url, {
    onOnline: (is) => {
      events.push(`online ${is}`)
      first.close(4001)
    },
    onClose: (code) => {
      events.push(`closed ${code}`)
      first.close(4002)
    },
  })
  await until('closed', () => events.length === 2)
  first.close()
  t.same(events, ['online false', 'closed 4001'])
  t.throws(() => first.send('more'), /the connection is closed/)
})

t.test('tells its code later when it is closed while the front is away', async (t) => {
  const front = await Front.start(t)
  const { client, events } = follow(t, front.url)
  await until('connected', () => events.includes('online'))
  await front.stop()
  await until('lost', () => events.includes('offline'))
  client.close(4001, 'bye')
  t.same(events, ['online', 'offline', 'closed 4001 bye'])
  front.greeting = 'r'
  await front.start()
  await until('told', () => front.closes.some((each) => each.endsWith('4001 bye')))
  t.same(front.offers.at(-1), ['aries.1', 'aries.1.1.token.0.0', 'aries.1.end'])
  t.equal(events.length, 3)
})

t.test('sends its close code again when the front dies first', async (t) => {
  const front = await Front.start(t)
  front.onOpen = (ws) => ws.pause()
  const { client, events } = follow(t, front.url)
  await until('connected', () => events.includes('online'))
  front.onOpen = () => undefined
  client.close(4001, 'bye')
  await front.stop()
  front.greeting = 'r'
  await front.start()
  await until('told', () => front.closes.length === 2)
  t.same(front.closes, ['1 1006', '2 4001 bye'])
  t.same(events, ['online', 'offline', 'closed 4001 bye'])
})

t.test('acknowledges messages while it still has many to send', async (t) => {
  const front = await Front.start(t)
  front.onMessage = (ws, text) => {
    if (front.heard.length === 1) ws.send(`l${text.length}`)
    if (front.heard.length === 1) ws.send(text)
  }
  const { client } = follow(t, front.url)
  for (let i = 0; i < 50; i++) client.send('x'.repeat(100_000))
  client.close(4001, 'bye')
  await until('closed', () => front.closes.length === 1)
  const acknowledged = front.heard.indexOf('1 a1')
  t.ok(acknowledged > 0 && acknowledged < 25, `after ${acknowledged} messages`)
  t.equal(front.heard.length, 51, 'all were sent before the end')
  t.match(front.closes, [/ 4001 bye$/])
})

t.test('sends waiting messages before it closes', async (t) => {
  const front = await Front.start(t)
  await front.stop()
  const { client, events } = follow(t, front.url)
  client.send('last words')
  client.close(4001, 'bye')
  t.throws(() => client.send('more'), /the connection is closed/)
  await until('it has tried', () => events.includes('offline'))
  t.notOk(events.includes('closed 4001 bye'))
  await front.start()
  await until('closed', () => events.includes('closed 4001 bye'))
  t.match(front.heard, [/ mlast words$/])
  await until('told', () => front.closes.length === 1)
  t.match(front.closes, [/ 4001 bye$/])
})

t.test('tells the worker the code when it is closed while it connects', async (t) => {
  const front = await Front.start(t)
  const { client, events } = follow(t, front.url)
  client.close(4001)
  t.same(events, ['offline', 'closed 4001'])
  await until('told', () => front.closes.length === 1)
  t.same(front.closes, ['1 4001'])
})

t.test('goes on after a handler that throws', async (t) => {
  const front = await Front.start(t)
  front.onMessage = (ws, text) => ws.send(text)
  for (const WebSocket of [globalThis.WebSocket, Ws]) {
    const heard: string[] = []
    const thrown: Error[] = []
    const own = process.listeners('uncaughtException')
    process.removeAllListeners('uncaughtException')
    process.on('uncaughtException', (error) => thrown.push(error))
    const { client } = follow(t, front.url, {
      WebSocket,
      onMessage: (message) => {
        heard.push(message as string)
        throw new Error(`${message as string} of the handler`)
      },
    })
    client.send('a')
    client.send('b')
    await until('both', () => thrown.length === 2)
    process.removeAllListeners('uncaughtException')
    for (const each of own) process.on('uncaughtException', each)
    t.same(heard, ['a', 'b'])
  }
})

t.test('passes on text that is not JSON', async (t) => {
  const front = await Front.start(t)
  front.onOpen = (ws) => {
    for (const text of ['m{"a":1}', 'mwelcome']) ws.send(text)
  }
  const heard: unknown[] = []
  follow(t, front.url, { json: true, onMessage: (message) => heard.push(message) })
  await until('both messages', () => heard.length === 2)
  t.same(heard, [{ a: 1 }, 'welcome'])
})

t.test('notices a dead connection, also after a Blob', async (t) => {
  const sockets: Line[] = []
  class Line {
    readonly readyState = 1
    onmessage?: (event: { data: string }) => void
    constructor() {
      sockets.push(this)
    }
    send(): void {}
    close(): void {}
  }
  mock.timers.enable({ apis: ['setTimeout'] })
  const events: boolean[] = []
  const client = connect('ws://a/', { WebSocket: Line, onOnline: (is) => events.push(is) })
  sockets[0]!.onmessage!({ data: 's1.token ' })
  client.send(new Blob(['a file']) as never)
  for (let i = 0; i < 3; i++) mock.timers.tick(20_000)
  mock.timers.reset()
  t.same(events, [true, false])
})

t.test('reconnects at once when the page is shown or the network is back', (t) => {
  const sockets: Line[] = []
  const said: string[] = []
  class Line {
    readonly readyState = 1
    onclose: ((event: object) => void) | null = null
    onmessage: ((event: object) => void) | null = null
    constructor() {
      sockets.push(this)
    }
    send(text: string): void {
      said.push(text)
    }
    close(): void {}
  }
  const events = new EventTarget()
  const document = { hidden: true }
  const { addEventListener, removeEventListener } = events
  const page = {
    addEventListener: addEventListener.bind(events),
    removeEventListener: removeEventListener.bind(events),
    document,
  }
  Object.assign(globalThis, page)
  mock.timers.enable({ apis: ['setTimeout'] })
  t.teardown(() => {
    mock.timers.reset()
    for (const name of Object.keys(page)) Reflect.deleteProperty(globalThis, name)
  })
  const client = connect('ws://a/', { WebSocket: Line })
  const fail = (): void => sockets.at(-1)!.onclose!({ code: 1006, reason: '' })
  /** Whether it connects now, after so many failures that it would wait for seconds. */
  const connectsAfter = (type: string): boolean => {
    for (let i = 0; i < 8; i++) {
      fail()
      mock.timers.tick(15_000)
    }
    fail()
    const before = sockets.length
    events.dispatchEvent(new Event(type))
    mock.timers.tick(1)
    return sockets.length > before
  }
  t.equal(connectsAfter('visibilitychange'), false, 'hidden')
  mock.timers.tick(15_000)
  document.hidden = false
  t.equal(connectsAfter('visibilitychange'), true, 'shown')
  document.hidden = true
  t.equal(connectsAfter('online'), true, 'also while it is hidden')

  sockets.at(-1)!.onmessage!({ data: 's1.token ' })
  document.hidden = false
  events.dispatchEvent(new Event('visibilitychange'))
  t.same(said, ['p'], 'asks whether an open connection is alive')
  const before = sockets.length
  mock.timers.tick(5_000)
  mock.timers.tick(1)
  t.equal(sockets.length, before + 1, 'no answer: it connects again')
  client.close()
  t.end()
})

t.test('closes at once if there is nothing to send', async (t) => {
  const sockets: Socket[] = []
  const silent = createServer((socket) => sockets.push(socket)).listen(0, '127.0.0.1')
  t.teardown(() => {
    silent.close()
    for (const socket of sockets) socket.destroy()
  })
  await once(silent, 'listening')
  const { port } = silent.address() as { port: number }
  for (const WebSocket of [globalThis.WebSocket, Ws]) {
    const { client, events } = follow(t, `ws://127.0.0.1:${port}/`, { WebSocket })
    client.close()
    t.same(events, ['offline', 'closed 1000'])
  }
})

t.test('waits longer and longer for a front that drops it again and again', async (t) => {
  const front = await Front.start(t)
  const times: number[] = []
  front.onOpen = (ws) => {
    times.push(performance.now())
    ws.close(1012)
  }
  follow(t, front.url)
  await until('five attempts', () => times.length === 5)
  t.ok(times[4]! - times[3]! > 90, `attempts at ${times.map(Math.round).join(', ')} ms`)
})
