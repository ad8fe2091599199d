/** The server behind a route. It outlives the cases, and so do the connections that a proxy keeps to it. */
import { once } from 'node:events'
import { type AddressInfo, createServer, type Server, type Socket } from 'node:net'
import { type SecureContext, TLSSocket } from 'node:tls'
import { linesOf, type Play, type Scene } from './play.ts'
import { ROUTES, type RouteName } from './proxies.ts'
import { Heard, Wire } from './wire.ts'

/** A server that closes after each response takes a moment for it. */
const LINGER_MS = 100

/** For the key that all clients send, that of the example in RFC 6455. */
const ACCEPT = 'Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo='

export class Origin {
  readonly #route: RouteName
  readonly #context: SecureContext
  readonly #servers: Server[] = []
  play: Play | undefined
  /** What the last health check sent. */
  check = ''

  constructor(route: RouteName, context: SecureContext) {
    this.#route = route
    this.#context = context
  }

  async listen(): Promise<number> {
    const server = createServer(
      { allowHalfOpen: true, noDelay: true, pauseOnConnect: true },
      (socket) => {
        void this.#accept(socket.on('error', () => {})).then((wire) => wire.stream.end().resume())
      },
    )
    this.#servers.push(server)
    await once(server.listen(0, '127.0.0.1'), 'listening')
    return (server.address() as AddressInfo).port
  }

  close(): void {
    for (const server of this.#servers) server.close()
  }

  async #accept(socket: Socket): Promise<Wire> {
    const route = this.#route
    if (route === 'secure') await this.play?.pause(this.play.case.acceptsAfterMs)
    const tls = { isServer: true, secureContext: this.#context }
    const wire = new Wire(socket, route === 'secure' ? new TLSSocket(socket, tls) : socket)
    const told = route === 'checked' || route === 'announced' ? await wire.upTo('\r\n') : undefined
    // The client's address, in one spelling.
    const source = told?.replace(/^PROXY TCP. (?:::ffff:)?(\S+).*/, '$1') ?? ''
    if (!('tcp' in ROUTES[route])) await this.#serve(wire, source)
    else {
      // Raw clients come one after the other.
      const { play } = this
      const scene = play?.scenes.find(({ attempts }) => attempts === 0)
      if (scene)
        await this.#work(play!, scene, wire, source, () => play!.talk(scene, 'server', wire))
    }
    return wire
  }

  async #serve(wire: Wire, source: string): Promise<void> {
    /** The client that has logged this connection in, as NTLM and Negotiate do. */
    let user: string | undefined
    for (let goesOn = true; goesOn;) {
      const heard = new Heard()
      const [method, target] = (await wire.head(heard)) ?? []
      heard.start = `${method} ${target?.replace(/^(http.*?)?\/\w+-\d+/, '')}`
      if (target === '/health') {
        this.check = `${source} ${method}`
        return wire.write('HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 0\r\n\r\n')
      }
      const { play } = this
      const scene = play?.scenes.find(({ id }) => id === heard.fields['x-scene'])
      if (!play || !scene) return
      const client = scene.id.slice(0, -2)
      if (user !== undefined && user !== client) scene.notes['login'] = "another client's"
      if (/^(NTLM|Negotiate)/.test(heard.fields['authorization'] ?? '')) user = client
      scene.atServer = heard
      goesOn = await this.#work(play, scene, wire, source, () => answer(play, scene, wire))
      if (this.#route !== 'closing') continue
      await Promise.race([wire.hasMore(), play.pause(LINGER_MS)])
      return
    }
  }

  async #work<T>(
    play: Play,
    scene: Scene,
    wire: Wire,
    source: string,
    task: () => Promise<T>,
  ): Promise<T> {
    scene.attempts++
    scene.notes['source'] = source
    play.serving++
    play.open.add(wire.stream)
    const result = await task()
    play.open.delete(wire.stream)
    play.serving--
    return result
  }
}

/** Resolves with whether the connection takes another request. */
async function answer(play: Play, scene: Scene, wire: Wire): Promise<boolean> {
  const { atServer: heard, request } = scene
  const { recovers, bytes } = scene.response
  // The client of an early response holds half of its body back for it.
  const recovered = { bytes, isEarly: scene.response.isEarly } as Scene['response']
  const response = recovers && scene.attempts > 1 ? recovered : scene.response
  const { isOld, isEarly, interim, quits, status = '200 OK' } = response
  const { expect, upgrade, connection = '' } = heard.fields
  if (expect && !isEarly && !isOld) await wire.write('HTTP/1.1 100 Continue\r\n\r\n')
  const read = play.pause(response.readsAfterMs).then(() => wire.body(heard, 0))
  if (!isEarly) await read
  if (heard.end === 'cut') return false
  await play.pause(response.pauseMs)
  const mark = `X-Scene: ${scene.id}`
  if (/^(websocket|tcp)$/i.test(upgrade ?? '') && /upgrade/i.test(connection) && !response.status) {
    await read
    await wire.begin(
      ['HTTP/1.1 101 Switching', 'Connection: upgrade', ACCEPT, `Upgrade: ${upgrade}`, mark],
      {},
    )
    await play.talk(scene, 'server', wire)
    return false
  }
  const awaitLeaving = async (): Promise<boolean> => {
    scene.notes['server'] = 'waits'
    await wire.hasMore()
    scene.notes['server'] = 'is relieved'
    return false
  }
  const hasBody = !heard.start.startsWith('HEAD') && !/^[23]04/.test(status)
  const sent = hasBody ? response : { quits }
  if ((sent.bytes ?? 0) < 2 && request.leaves) return awaitLeaving()
  if ((sent.bytes ?? 0) < 2 && quits) {
    wire.quit(quits)
    return false
  }
  const isLast = response.endsByClose && !response.chunks
  const lines = status.startsWith('204')
    ? linesOf({ ...response, chunks: undefined }, undefined)
    : linesOf(response, isLast ? undefined : (bytes ?? 0))
  if (status.startsWith('206')) lines.push(`Content-Range: bytes 10-${9 + (bytes ?? 1)}/9999999`)
  if (interim && !isOld) await wire.write(`HTTP/1.1 ${interim}\r\n\r\n`)
  const first = `HTTP/1.${isOld ? 0 : 1} ${status}`
  const outlet = await wire.begin([first, mark, ...lines], { ...response, chunks: sent.chunks })
  const isSent = await play.send(
    scene,
    sent,
    outlet,
    () => scene.atClient,
    request.leaves && awaitLeaving,
  )
  const saysClose = /close/i.test(connection) || lines.includes('Connection: close')
  if (isLast || isOld || saysClose) wire.quit('close')
  return isSent && !isLast && !isOld && !saysClose && (await read.then(() => heard.end === 'whole'))
}
