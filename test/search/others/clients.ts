/** The users' programs: they keep connections and TLS sessions, and show the judge what they get. */
import { once } from 'node:events'
import net from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import tls from 'node:tls'
import zlib from 'node:zlib'
import type { Case, Client, Request } from './case.ts'
import { authorityOf, certificateOf, FAR_MS, HOST } from './credentials.ts'
import { addressesOf, BALANCER, FRONT, type Judge, PROXY, type Reply } from './judge.ts'
import { messageOf } from './message.ts'
import { type Connection, http1, http2Over, tcp } from './protocols.ts'

/** How far the front lets the clock of a token's issuer differ from its own. */
const TOKEN_TOLERANCE_MS = 5_000
/** A connection that is silent for so long is given up. Its requests count as not served. */
const PATIENCE_MS = 30_000
const UNPACK = {
  gzip: zlib.gunzipSync,
  br: zlib.brotliDecompressSync,
  zstd: zlib.zstdDecompressSync,
}

interface Program {
  /** Resolves when the next request may be written. */
  turn: Promise<void>
  line?: { readonly connection: Connection; readonly raw: net.Socket }
  context?: tls.SecureContext
  session?: Buffer
}

export class Clients {
  readonly #judge: Judge
  readonly #case: Case
  readonly #ports: Readonly<Record<string, number>>
  readonly #programs = new Map<string, Program>()
  readonly #sockets = new Set<net.Socket>()
  /** When brief certificates and tokens end: a whole second. */
  readonly #briefEndMs = Math.ceil(Date.now() / 1_000) * 1_000 + 1_000

  constructor(judge: Judge, one: Case, ports: Readonly<Record<string, number>>) {
    this.#judge = judge
    this.#case = one
    this.#ports = ports
  }

  /** OpenSSL counts in seconds. */
  get #briefLeftMs(): number {
    return this.#briefEndMs + 1_000 - Date.now()
  }

  async outliveBriefCredentials(): Promise<void> {
    while (this.#briefLeftMs > 0) await sleep(this.#briefLeftMs)
  }

  /** `rounds`: of a TCP client. */
  async send(request: Request, rounds?: number): Promise<void> {
    const { client } = request
    const program = this.#programOf(client)
    const [before, turn] = [program.turn, Promise.withResolvers<void>()]
    program.turn = turn.promise
    await before
    const sent = this.#judge.begin(request)
    const login = this.#judge.rules.locks[sent.route]?.login
    if (this.#briefLeftMs <= 0) {
      sent.hasExpired.certificate = client.certificate === 'brief'
      sent.hasExpired.token = sent.credentials === 'brief' && login === 'jwt'
    }
    const tokenEndMs = this.#briefEndMs - TOKEN_TOLERANCE_MS
    const message = messageOf(sent, this.#case, this.#judge.rules, tokenEndMs)
    const reply: Reply = { status: 0, headers: {}, body: '' }
    try {
      if (sent.connection === 'new' || !program.line?.connection.isOpen()) {
        program.line = await this.#connect(client, program, rounds)
      }
      const { connection, raw } = program.line
      const done = connection.send(sent, message, reply)
      if (client.http2 || client.listener === 'tcp' || sent.connection === 'pipelined')
        turn.resolve()
      await done
      if (sent.leaves && !connection.isOpen()) raw.resetAndDestroy()
      else if (!client.http2 && (sent.offer || client.listener === 'tcp')) raw.destroy()
      const unpack = UNPACK[reply.headers['content-encoding'] as keyof typeof UNPACK]
      if (unpack) reply.body = unpack(Buffer.from(reply.body, 'latin1')).toString('latin1')
    } catch (error) {
      // Connections break, and their last bytes are judged like any others.
      if ((error as NodeJS.ErrnoException).code === undefined) throw error
    } finally {
      turn.resolve()
    }
    this.#judge.answered(sent, reply)
  }

  close(): void {
    for (const socket of this.#sockets) socket.destroy()
  }

  #programOf(client: Client): Program {
    const isShared = client.via === 'proxy' && client.listener !== 'tcp'
    const name = JSON.stringify(isShared ? [client.listener, client.http2] : client)
    if (!this.#programs.has(name)) this.#programs.set(name, { turn: Promise.resolve() })
    return this.#programs.get(name)!
  }

  async #connect(client: Client, program: Program, rounds?: number) {
    const { listener = 'plain', via, family, user } = client
    const [own, ipv4, ipv6] = addressesOf(user)
    const localAddress = via === 'proxy' ? PROXY : via === 'balancer' ? BALANCER : own
    const raw = net.connect({
      host: FRONT,
      port: this.#ports[listener]!,
      localAddress,
      noDelay: true,
    })
    this.#sockets.add(raw.on('error', () => {}))
    await once(raw, 'connect')
    if (via === 'balancer') {
      const from = family === 'ipv4 to ipv6' ? `::ffff:${ipv4}` : ipv6
      const to = family === 'ipv6 to ipv4' ? '::ffff:192.0.2.99' : '2001:db8::99'
      const addresses = family ? `TCP6 ${from} ${to}` : `TCP4 ${ipv4} 192.0.2.99`
      await new Promise((written) => raw.write(`PROXY ${addresses} 50000 443\r\n`, written))
    }
    let socket = raw
    if (listener === 'tls' || listener === 'mtls') {
      program.context ??= tls.createSecureContext({
        ca: authorityOf(0),
        ...this.#certificate(client),
      })
      const ALPNProtocols = [client.http2 ? 'h2' : 'http/1.1']
      const { context: secureContext, session } = program
      socket = tls.connect({ socket: raw, servername: HOST, secureContext, session, ALPNProtocols })
      socket.on('error', () => {}).on('session', (next: Buffer) => (program.session = next))
      await once(socket, 'secureConnect')
    }
    socket.setTimeout(PATIENCE_MS, () => raw.destroy())
    if (listener === 'tcp') return { raw, connection: tcp(socket, rounds) }
    return { raw, connection: client.http2 ? await http2Over(socket) : http1(socket) }
  }

  #certificate({ user, via, certificate }: Client): object {
    if (certificate === 'none' || via === 'proxy') return {}
    const name = certificate === 'nameless' ? '' : `user${user}, Jörg`
    const endMs = certificate === 'brief' ? this.#briefEndMs : FAR_MS
    return certificateOf(user % 2, name, `user${user}.test`, endMs)
  }
}
