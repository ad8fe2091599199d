/** A front and two nodes that accept releases, and a server without a handler for signals, which they run as a command. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { withHeuristics } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, PATIENCE_MS } from '../releases/fleet.ts'

/** `/wait?NAME` answers when the file NAME exists. The server does not listen while the file `hold` exists. `before` runs before the server listens. */
function serverOf(root: string, version: string, { before = '', status = 200 } = {}): string {
  return `import { createHash } from 'node:crypto'
import { appendFileSync, existsSync } from 'node:fs'
import { createServer } from 'node:http'
const note = (text) => appendFileSync('${root}/events', text + ' ${version} ' + process.pid + '\\n')
note('start')
while (existsSync('${root}/hold')) await new Promise((resolve) => setTimeout(resolve, 20))
${before}
const server = createServer((request, response) => {
  const [path, name] = request.url.split('?')
  if (path === '/env') return response.end(JSON.stringify({ ...process.env, cwd: process.cwd() }))
  if (path === '/pid') return response.end(String(process.pid))
  if (path === '/events') return response.writeHead(200, { 'content-type': 'text/event-stream' }).write('data: hi\\n\\n')
  if (path !== '/wait') return request.resume().on('end', () => response.writeHead(${status}).end('${version}'))
  note('wait')
  const timer = setInterval(() => existsSync('${root}/' + name) && response.end('${version}') && clearInterval(timer), 20)
})
server.on('upgrade', ({ headers }, socket) => {
  const accept = createHash('sha1').update(headers['sec-websocket-key'] + '258EAFA5-E914-47DA-95CA-C5AB0DC85B11').digest('base64')
  socket.write('HTTP/1.1 101 Switching Protocols\\r\\nConnection: Upgrade\\r\\nUpgrade: websocket\\r\\nSec-WebSocket-Accept: ' + accept + '\\r\\n\\r\\n')
  socket.on('data', () => socket.end()).on('error', () => {})
})
server.listen(process.env.PORT, 'localhost', () => console.log('${version} listens'))
`
}

export interface Copy {
  readonly node: string
  readonly command: string
  readonly state: string
  readonly pid: number
  readonly port: number
  readonly restarts: number
}

export class Shop {
  readonly fleet: Fleet
  readonly web: number
  /** A free port for a further listener. */
  readonly spare: number
  readonly admins: Readonly<Record<string, number>>

  /** Further variables of the members. */
  env: Record<string, string> = {}

  private constructor(fleet: Fleet, [web, spare, ...ports]: number[]) {
    this.fleet = fleet
    this.web = web!
    this.spare = spare!
    this.admins = { f1: ports[1]!, n1: ports[3]!, n2: ports[6]! }
    const cluster = `cluster: shop
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${ports[0]}, admin: ${ports[1]} }]
nodes:
  - { id: n1, host: 127.0.0.1, gossip: ${ports[2]}, admin: ${ports[3]}, data: ${ports[4]} }
  - { id: n2, host: 127.0.0.1, gossip: ${ports[5]}, admin: ${ports[6]}, data: ${ports[7]} }
`
    fleet.write({ 'config/cluster.yaml': cluster, 'package.json': '{"type":"module"}' })
    fleet.setUp('a', { 'cluster.yaml': cluster })
  }

  static async open(t: ConstructorParameters<typeof Fleet>[0], env = {}): Promise<Shop> {
    const shop = new Shop(new Fleet(t), await freePorts(10))
    shop.env = env
    await Promise.all(['f1', 'n1', 'n2'].map((id) => shop.start(id)))
    return shop
  }

  get url(): string {
    return `http://127.0.0.1:${this.web}`
  }

  /** What the copies have noted, as in `start v1 1234`. */
  get events(): string[] {
    return readFileSync(join(this.fleet.root, 'events'), 'utf8').trim().split('\n')
  }

  start(id: string): Promise<void> {
    return this.fleet.start('a', id, this.admins[id]!, { SHOP_COLOR: 'red', ...this.env })
  }

  configure(settings: Record<string, unknown>): void {
    this.fleet.write({
      'config/aries.yaml': stringify(
        withHeuristics('none', {
          store: `sqlite:${this.fleet.root}/aries.db`,
          gossip: { preset: 'lan' },
          front: { shards: 2, shedLagMs: '1m', connectTimeoutMs: '1m' },
          host: { spare: false, leaseMs: '10s' },
          pool: { threads: 1 },
          listeners: [{ http: `127.0.0.1:${this.web}` }],
          ...settings,
        }),
      ),
    })
  }

  code(version: string, options?: Parameters<typeof serverOf>[2]): void {
    this.fleet.write({ 'server.js': serverOf(this.fleet.root, version, options) })
  }

  async status(id: string): Promise<{
    pid: number
    ready: boolean
    copies?: Omit<Copy, 'node'>[]
    processes: { role: string; pid: number }[]
  }> {
    const response = await fetch(`http://127.0.0.1:${this.admins[id]}/api/status`)
    return ((await response.json()) as { id: string }[]).find((each) => each.id === id) as never
  }

  async frontMetrics(): Promise<string> {
    return (await fetch(`http://127.0.0.1:${this.admins['f1']}/metrics`)).text()
  }

  async copies(nodes = ['n1', 'n2']): Promise<Copy[]> {
    const all = nodes.map(async (node) =>
      ((await this.status(node)).copies ?? []).map((copy) => ({ ...copy, node })),
    )
    return (await Promise.all(all)).flat()
  }

  /** Resolves when exactly so many copies are left, and all are ready. */
  async settled(count: number): Promise<Copy[]> {
    let copies: Copy[] = []
    const holds = async (): Promise<boolean> => {
      copies = await this.copies()
      return copies.length === count && copies.every(({ state }) => state === 'ready')
    }
    await until(`${count} copies are ready`, holds, PATIENCE_MS)
    return copies
  }

  /** Sends POSTs, which are never repeated. The returned function stops that, and resolves with all different answers. */
  post(clients = 4): () => Promise<string[]> {
    const answers = new Set<string>()
    let isOver = false
    const running = Array.from({ length: clients }, async () => {
      while (!isOver) {
        const response = await fetch(this.url, { method: 'POST', body: 'x' }).catch(() => undefined)
        const text = await response?.text().catch(() => 'broken')
        answers.add(response?.ok ? text! : `${response?.status} ${text}`)
        await new Promise((resolve) => setTimeout(resolve, 10).unref())
      }
    })
    return async () => {
      isOver = true
      await Promise.all(running)
      return [...answers].sort()
    }
  }

  /** Resolves when a copy has the request. */
  async beginWait(name: string): Promise<{ answer: Promise<string> }> {
    const waits = (): number => this.events.filter((line) => line.startsWith('wait')).length
    const before = waits()
    const answer = fetch(`${this.url}/wait?${name}`, { method: 'POST' }).then((each) => each.text())
    await until('a copy has the request', () => waits() > before, PATIENCE_MS)
    return { answer }
  }
}
