import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { WebSocket } from 'ws'
import { TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

const worker = fileURLToPath(new URL('../../../workers/assistant.ts', import.meta.url))

/** A model that says what the test tells it to. */
class Model {
  readonly asked: unknown[] = []
  /** Answers the next request with an error. */
  fails = false
  #answer: ServerResponse | undefined
  readonly server = createServer(async (request, response) => {
    let body = ''
    for await (const chunk of request) body += String(chunk)
    this.asked.push(JSON.parse(body).messages)
    if (this.fails) response.writeHead(500)
    response.write(': hello\n\n')
    if (this.fails) response.end()
    else this.#answer = response
    this.fails = false
  })

  say(...parts: string[]): void {
    for (const content of parts) {
      this.#answer!.write(`data: ${JSON.stringify({ choices: [{ delta: { content } }] })}\n\n`)
    }
  }

  end(): void {
    this.#answer!.end('data: [DONE]\n\n')
  }
}

t.test('an assistant streams answers, and no client notices a crash', async (t) => {
  const model = new Model()
  await once(model.server.listen(0, '127.0.0.1'), 'listening')
  const { port } = model.server.address() as AddressInfo
  t.teardown(() => {
    model.server.closeAllConnections()
    model.server.close()
  })
  const cluster = await TestCluster.start({
    nodes: 2,
    routes: [{ path: '/assistant/:key', worker }],
    env: () => ({ MODEL_URL: `http://127.0.0.1:${port}/v1` }),
  })
  t.teardown(() => cluster.stop())
  const url = `${cluster.url}/assistant/a`
  const faults: string[] = []
  const clients = Array.from({ length: 2 }, () => {
    const socket = new WebSocket(url.replace('http', 'ws'))
    const heard: Record<string, string>[] = []
    socket.on('message', (data: Buffer) => heard.push(JSON.parse(data.toString())))
    socket.on('close', (code) => faults.push(`closed with ${code}`))
    return { socket, heard }
  })
  await Promise.all(clients.map(({ socket }) => once(socket, 'open')))
  const all = (what: string, holds: (heard: Record<string, string>[]) => boolean): Promise<void> =>
    until(`all hear ${what}`, () => clients.every(({ heard }) => holds(heard)))
  const question = { role: 'user', content: 'how are you?' }
  const answer = { role: 'assistant', content: 'fine, thanks' }

  clients[0]!.socket.send(question.content)
  await until('the model is asked', () => model.asked.length === 1)
  t.strictSame(model.asked[0], [question])
  model.say('fi', 'ne')
  await all('a part', (heard) => heard.some(({ part }) => part === 'ne'))
  t.strictSame(await (await fetch(url)).json(), [question], 'it serves while the model writes')

  const [open] = await cluster.get('/api/workers')
  process.kill(cluster.pid(open!.node), 'SIGKILL')
  await until('the model is asked again', () => model.asked.length === 2)
  model.say('fine, ', 'thanks')
  model.end()
  await all('the answer', (heard) => heard.at(-1)?.['role'] === 'assistant')
  t.strictSame(await (await fetch(url)).json(), [question, answer])

  model.fails = true
  clients[1]!.socket.send('really?')
  await until('it tries again after an error', () => model.asked.length === 4)
  model.say('yes')
  model.end()
  await all('the other answer', (heard) => heard.at(-1)?.['content'] === 'yes')
  t.strictSame(faults, [], 'no client was disconnected')
  const said = clients.map(({ heard }) => heard.filter(({ role }) => role === 'assistant').length)
  t.strictSame(said, [2, 2], 'each answer arrived once')
  for (const { socket } of clients) socket.removeAllListeners('close').terminate()
})
