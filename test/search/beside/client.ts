/** A client: its connections, and its requests in HTTP/1 or HTTP/2. */
import { readFileSync } from 'node:fs'
import { connect as connectHttp2 } from 'node:http2'
import { connect, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'
import { linesOf, type Play, type Scene } from './play.ts'
import { addressOf, ROUTES, type Site, SUBJECTS } from './proxies.ts'
import { fieldsOf, type Outlet, Wire } from './wire.ts'

export class Client {
  readonly #play: Play
  readonly #site: Site
  readonly #folder: string

  constructor(play: Play, site: Site, folder: string) {
    this.#play = play
    this.#site = site
    this.#folder = folder
  }

  async run(scenes: readonly Scene[]): Promise<void> {
    const play = this.#play
    const { route, h2, pipelines, halfCloses } = play.case
    if ('tcp' in ROUTES[route]) {
      scenes[0]!.atClient.start = 'raw'
      return play.talk(scenes[0]!, 'client', new Wire(...(await this.#connect())))
    }
    if (h2) return this.#runHttp2(scenes)
    let wire: Wire | undefined
    let answered: Promise<boolean> = Promise.resolve(true)
    for (const [i, scene] of scenes.entries()) {
      if (play.isOver) return
      wire ??= new Wire(...(await this.#connect()))
      const own = wire
      answered = answered.then(() => this.#hear(scene, own))
      const { request, atClient } = scene
      const { isOld, form, upgrade, tail = '' } = request
      const { method, path, host, lines } = this.#headOf(scene)
      if (form !== 'without host') lines.unshift(`Host: ${host}`)
      if (upgrade) lines.push('Connection: Upgrade', `Upgrade: ${upgrade}`)
      if (upgrade)
        lines.push('Sec-WebSocket-Version: 13', 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==')
      const first = `${method} ${form === 'absolute' ? `http://${host}` : ''}${path} HTTP/1.${isOld ? 0 : 1}`
      const isSent = await this.#send(scene, await own.begin([first, ...lines], request))
      if (isSent && !upgrade) await own.write(tail)
      const isLast = i === scenes.length - 1
      if (halfCloses && isLast && !upgrade) own.quit('close')
      const isPlain = isSent && !upgrade && !request.leaves && !scene.response.isEarly
      if (pipelines && isPlain && !isLast && isKept(isOld, lines.join('\n'))) continue
      const staysOpen = await answered
      if (atClient.start === '101') await play.talk(scene, 'client', own)
      if (!staysOpen || !isPlain) wire = undefined
    }
  }

  async #connect(): Promise<[Socket, Socket]> {
    const { route, tls, h2, balancer, silentMs, subject } = this.#play.case
    const isRaw = 'tcp' in ROUTES[route]
    const door = `${isRaw ? route : tls ? 'tls' : h2 ? 'h2c' : 'plain'}${balancer ? ' balanced' : ''}`
    const address = addressOf(this.#site.proxy, door, isRaw ? this.#site.lane : 0)
    const socket = connect({
      ...address,
      localAddress: '127.0.0.1',
      allowHalfOpen: true,
      noDelay: true,
    })
    this.#play.open.add(socket.on('error', () => {}))
    const header = balancer ? `PROXY ${balancer} 50000 443\r\n` : ''
    await new Promise((resolve) => socket.write(header, resolve))
    await this.#play.pause(silentMs)
    if (!tls || socket.destroyed) return [socket, socket]
    const cert = subject && readFileSync(`${this.#folder}/${SUBJECTS.indexOf(subject)}.pem`)
    const options = {
      maxVersion: tls,
      ALPNProtocols: [h2 ? 'h2' : 'http/1.1'],
      rejectUnauthorized: false,
    }
    const secure = connectTls({ socket, servername: 'a.example', cert, key: cert, ...options })
    this.#play.open.add(secure.on('error', () => {}))
    return [socket, secure]
  }

  #headOf({ id, client, request }: Scene): {
    method: string
    path: string
    host: string
    lines: string[]
  } {
    const { method = 'GET', path = '', host = 'a.example', bytes } = request
    const { name, lane } = this.#site
    const lines = linesOf(request, bytes ?? (method.startsWith('P') ? 0 : undefined))
    const login = name === 'login' ? `Basic ${btoa('ann:secret')}` : request.login
    if (login && client === 0) lines.push(`Authorization: ${login}`)
    if (request.expects) lines.push('Expect: 100-continue')
    return { method, path: `/${name}-${lane}/${path}`, host, lines: [`X-Scene: ${id}`, ...lines] }
  }

  /** Sends the body, and leaves if it is to. Resolves with whether all was sent. */
  async #send(scene: Scene, outlet: Outlet): Promise<boolean> {
    const play = this.#play
    const { request, response, atClient } = scene
    scene.isBegun = true
    if (request.expects === 'and waits' && !request.isOld) {
      await play.until(() => atClient.interim.includes('100') || atClient.start || atClient.end)
      if (!atClient.interim.includes('100')) return false
    }
    const isEarly = response.isEarly && play.case.route !== 'buffered'
    const awaitAnswer = () =>
      play.until(() => atClient.end || atClient.start === '101').then(() => false)
    const isSent = await play.send(
      scene,
      request,
      outlet,
      () => scene.atServer,
      isEarly ? awaitAnswer : undefined,
    )
    if (!request.leaves) return isSent
    const hasBody =
      (response.bytes ?? 0) > 1 &&
      request.method !== 'HEAD' &&
      !/^[23]04/.test(response.status ?? '')
    await play.until(
      () =>
        atClient.end || atClient.start === '101' || (hasBody ? atClient.body : scene.atServer.end),
    )
    outlet.quit(request.leaves)
    return false
  }

  /** Reads a response. Resolves with whether the connection stays open. */
  async #hear({ request, atClient: heard, notes }: Scene, wire: Wire): Promise<boolean> {
    await this.#play.pause(request.readsAfterMs)
    let first = await wire.head(heard)
    for (; /^10[^1]/.test(first?.[1] ?? ''); first = await wire.head(heard))
      heard.interim.push(first![1]!)
    heard.start = first?.[1] ?? ''
    if (!first) heard.end = 'cut'
    else if (request.method === 'HEAD' || /^(101|204|304)/.test(heard.start)) heard.end = 'whole'
    else await wire.body(heard, Infinity)
    if (heard.end === 'cut' || heard.start === '101') return false
    const isOld = request.isOld || first?.[0] === 'HTTP/1.0'
    const staysOpen = !wire.end && isKept(isOld, `connection: ${heard.fields['connection']}`)
    notes['connection'] = staysOpen ? 'kept' : 'is to close'
    const asksClose = !isKept(request.isOld, request.fields?.join('\n') ?? '') && !request.bytes
    if (asksClose && !staysOpen && !(await wire.hasMore())) notes['close'] = 'came'
    return staysOpen
  }

  async #runHttp2(scenes: readonly Scene[]): Promise<void> {
    const play = this.#play
    const [, socket] = await this.#connect()
    const session = connectHttp2('http://a.example', { createConnection: () => socket }).on(
      'error',
      () => {},
    )
    for (const scene of scenes) {
      const { request, atClient: heard } = scene
      const { method, path, host, lines } = this.#headOf(scene)
      const fields = fieldsOf(
        lines.filter((line) => !/^(\S*connection|keep-alive|transfer-)/i.test(line)),
      )
      if (request.form === 'host twice') fields['host'] = 'a.example'
      const head = {
        ':method': method,
        ':path': path,
        ':authority': host,
        ':scheme': play.case.tls ? 'https' : 'http',
      }
      if (session.closed || session.destroyed) return
      const hasTrailers = request.chunks === 'with trailers'
      const stream = session.request(
        { ...head, ...fields },
        { endStream: !request.bytes && !request.chunks, waitForTrailers: hasTrailers },
      )
      const textOf = (fields: object) =>
        Object.entries(fields).map(([name, value]) => `${name}: ${value}`)
      stream
        .on('wantTrailers', () => stream.sendTrailers({ 'x-sum': '1' }))
        .on('headers', (interim) => heard.interim.push(`${interim[':status']}`))
        .on('response', ({ ':status': status, ...fields }) =>
          Object.assign(heard, { start: `${status}`, fields: fieldsOf(textOf(fields)) }),
        )
        .on('trailers', (trailers) => Object.assign(heard, { trailers: textOf(trailers).join('') }))
        .on('end', () => (heard.end ??= stream.rstCode || !heard.start ? 'cut' : 'whole'))
        .on('close', () => (heard.end ??= 'cut'))
        .on('error', () => {})
      void play
        .pause(request.readsAfterMs)
        .then(() => stream.on('data', (data: Buffer) => (heard.body += data.toString('latin1'))))
      await this.#send(scene, {
        piece: (text) => stream.writable && stream.write(text, 'latin1'),
        finish: () => stream.end(),
        // `close` would end the body first.
        quit: () => stream.destroy(new Error('left')),
      })
      if (!play.case.pipelines) await play.until(() => heard.end)
    }
    await play.until(() => scenes.every(({ atClient }) => atClient.end))
  }
}

function isKept(isOld: boolean | undefined, lines: string): boolean {
  return (
    !/^connection:.*close/im.test(lines) && (!isOld || /^connection:.*keep-alive/im.test(lines))
  )
}
