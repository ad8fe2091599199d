/** The Aries of a case: its configuration, its reloads and its crashes. */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hashSync } from 'bcryptjs'
import { parse } from 'yaml'
import { TestCluster } from '../../helpers/cluster.ts'
import { freePorts } from '../../helpers/ports.ts'
import { until } from '../../helpers/until.ts'
import { type Case, type Lock, type Route, type Rules, USERS } from './case.ts'
import { authorityOf, HOST, hashOf, passwordOf, SERVER } from './credentials.ts'
import { addressesOf, BALANCER, FRONT, PROXY, serversOf } from './judge.ts'
import { filled, markOf } from './marks.ts'

const CRASH =
  /.*"level":"(?:error|fatal)".*"msg":".*(?:shard|process|thread|uncaught|in the front).*/
const own = (file: string): string => join(import.meta.dirname, file)

const NEVER = { regex: 'never \\d+$' }
const BCRYPT_SALT = `$2y$04$${'.'.repeat(22)}`

function pathOf(i: string, { target, pattern }: Route): unknown {
  const rest = target === 'worker' ? ':key/*' : '*'
  // Files and redirects need the `*`.
  if (pattern === 'regex' && target !== 'files' && target !== 'redirect') {
    return { regex: `^/r${i}/${target === 'worker' ? '(?<key>[^/]+)/' : ''}` }
  }
  return pattern === undefined ? `/r${i}/${rest}` : [`/never${i}/${rest}`, `/r${i}/${rest}`]
}

export class Aries {
  readonly ports = { plain: 0, tls: 0, mtls: 0, tcp: 0 }
  readonly #case: Case
  readonly #urls: Readonly<Record<string, string>>
  readonly #folder = mkdtempSync(join(tmpdir(), 'aries-others-'))
  readonly #hasNode: boolean
  #cluster: TestCluster | undefined
  #version = 0
  #jumps = 0
  #exit: string | undefined

  constructor(one: Case, urls: Readonly<Record<string, string>>) {
    this.#case = one
    this.#urls = urls
    const targets = Object.values(one.routes).map(({ target }) => target)
    this.#hasNode = targets.includes('task') || targets.includes('worker')
  }

  async start(checkout: string, rules: Rules): Promise<void> {
    const [plain, tls, mtls, tcp] = await freePorts(4)
    Object.assign(this.ports, { plain, tls, mtls, tcp })
    mkdirSync(join(this.#folder, 'files/k'), { recursive: true })
    this.#file('error.html', 'down')
    for (const user of USERS) {
      for (const bytes of [1, 2_000, 20_000, 300_000]) {
        this.#file(`files/k/${user}-${bytes}.txt`, filled(markOf(user), bytes))
      }
    }
    const { sockets = 'auto', interpreted } = this.#case.front
    const NODE_OPTIONS = `--require ${JSON.stringify(own('preload.cjs'))}`
    const front = { NODE_OPTIONS, ARIES_SOCKETS: sockets, INTERPRETED: interpreted ? '1' : '' }
    const cluster = await TestCluster.start({
      times: 'production',
      heuristics: 'all',
      checkout,
      nodes: this.#hasNode ? 1 : 0,
      key: 'only-for-this-search-0123456789',
      config: this.#config(rules),
      env: (id) => (id === 'f1' ? front : {}),
    })
    this.#cluster = cluster
    for (const id of [...cluster.frontIds, ...cluster.nodeIds]) {
      cluster.exited(id).then((code) => (this.#exit ??= `${id} ended with ${code}`))
    }
  }

  /** Resolves when every shard has the rules, or after a crash. */
  async reload(rules: Rules): Promise<void> {
    const { configFile } = this.#cluster!
    // A request reaches only one shard. But when that has the next version, all have finished the one before.
    for (let left = this.#case.front.shards ?? 1; left > 0; left--) {
      const version = String(++this.#version)
      const config = { ...parse(readFileSync(configFile, 'utf8')), ...this.#config(rules) }
      writeFileSync(`${configFile}.new`, JSON.stringify(config))
      renameSync(`${configFile}.new`, configFile)
      await this.#signal('SIGHUP', async () => {
        return (
          (await (await fetch(`http://${FRONT}:${this.ports.plain}/version`)).text()) === version
        )
      })
    }
  }

  async letKeysGrowOld(): Promise<void> {
    const line = `clock jump ${++this.#jumps}`
    await this.#signal('SIGWINCH', () => this.#cluster!.logs(Infinity).includes(line))
  }

  async #signal(name: NodeJS.Signals, isDone: () => boolean | Promise<boolean>): Promise<void> {
    if (this.#exit === undefined) process.kill(this.#cluster!.pid('f1'), name)
    await until(`the front has heeded ${name}`, () => this.crash() !== undefined || isDone()).catch(
      (error) => Promise.reject(new Error(`${error}\n${this.#cluster!.logs()}`)),
    )
  }

  crash(): string | undefined {
    const cluster = this.#cluster!
    return this.#exit ? `${this.#exit}\n${cluster.logs()}` : CRASH.exec(cluster.logs(Infinity))?.[0]
  }

  async stop(): Promise<void> {
    await this.#cluster?.stop()
    rmSync(this.#folder, { recursive: true })
  }

  #file(name: string, text: string): string {
    writeFileSync(join(this.#folder, name), text)
    return join(this.#folder, name)
  }

  #config(rules: Rules): Record<string, unknown> {
    const { ports } = this
    const { shards = 1, tcpHeader } = this.#case.front
    // The files that the front uses must not change.
    const once = (name: string, text: string): string => {
      const path = join(this.#folder, name)
      return existsSync(path) ? path : this.#file(name, text)
    }
    const certificates = [{ cert: once('cert.pem', SERVER.cert), key: once('key.pem', SERVER.key) }]
    const ca = once(
      `ca-${rules.authorities.join('')}.pem`,
      rules.authorities.map(authorityOf).join(''),
    )
    const clientAuth = {
      ca,
      verify: rules.verify,
      subjectHeader: 'X-Subject',
      certificateHeader: 'Client-Cert',
      chainHeader: 'Client-Cert-Chain',
      certificateFormat: 'pem',
    }
    const listeners = [
      { http: `${FRONT}:${ports.plain}`, http2: true },
      { http: `${FRONT}:${ports.tls}`, tls: { certificates, ciphers: 'ECDHE+AESGCM' } },
      { http: `${FRONT}:${ports.mtls}`, tls: { certificates, clientAuth } },
      {
        tcp: `${FRONT}:${ports.tcp}`,
        upstreams: [
          { url: this.#urls['rest']!.replace('http', 'tcp'), drain: true },
          { url: this.#urls['tcp'], capacity: 1_000, priority: 1 },
        ],
        health: { port: Number(new URL(this.#urls['tls']!).port), tls: { verify: false } },
        queue: { max: 1_000 },
        allow: ['0.0.0.0/0', '::/0'],
        sticky: { by: 'address' },
        closeWhenDown: true,
        sendProxyProtocol: tcpHeader,
      },
    ]
    const backends: Record<string, object> = {}
    const routes = Object.entries(this.#case.routes).flatMap(([i, route]) => {
      const lock = rules.locks[Number(i)]
      const path = pathOf(i, route)
      const closed = lock?.login === 'certificate' ? [{ path, respond: { status: 403 } }] : []
      const { upstreams, sticky, ...target } = this.#target(route)
      const isNamed = upstreams !== undefined && route.backend !== undefined
      if (isNamed)
        backends[`b${i}`] = {
          upstreams,
          closeWhenDown: true,
          panicBelow: 0,
          ...(route.backend === 'standby' ? { activeStandby: true } : { sticky }),
        }
      const own = {
        path,
        listener: route.onListeners && 'all',
        ...target,
        ...(isNamed ? { backend: `b${i}` } : { upstreams, sticky }),
      }
      const singleFiles = (route.target === 'files' && route.edits ? USERS : []).map((user) => ({
        path: `/r${i}/k/${user}-2000.txt`,
        file: join(this.#folder, `files/k/${user}-2000.txt`),
      }))
      const guard = lock && this.#lock(lock, rules, route.bcrypt)
      return [...[...singleFiles, own].map((each) => ({ ...each, ...guard })), ...closed]
    })
    return {
      backends,
      accessLog: { file: join(this.#folder, 'access.log'), tcp: true },
      listeners: listeners.map((each) => ({
        ...each,
        name: 'all',
        proxyProtocol: { from: [BALANCER], timeoutMs: 60_000 },
      })),
      // All routes share their listeners, servers and files on purpose.
      routes: [
        { path: '/version', respond: { body: String(this.#version) } },
        // The front removes `X-User` from requests only while a login names it.
        {
          path: '/unused',
          respond: {},
          ...this.#lock({ login: 'basic', users: [], near: [] }, rules),
        },
        ...(this.#hasNode ? [{ path: '/unused/:key', worker: own('shop.ts') }] : []),
        // Each request is searched by these expressions, and none matches.
        ...[
          { headers: { cookie: NEVER } },
          { cookies: { token: NEVER } },
          { query: { q: NEVER } },
        ].map((condition) => ({ path: '/*', ...condition, respond: { status: 500 } })),
        ...routes,
        { path: '/*', upstreams: [this.#urls['rest']] },
      ].map((route) => ({ ...route, public: true })),
      // No time limit may turn a busy machine into refusals.
      front: {
        shards,
        uriBytesMax: 16_000,
        trustedProxies: rules.trustsProxy ? [PROXY] : [],
        shedLagMs: 60_000,
        connectTimeoutMs: 60_000,
      },
      balance: { queueTimeoutMs: 60_000, retryRatio: 1 },
      health: { timeoutMs: 60_000 },
      gossip: { preset: 'wan' },
      pool: { threads: 1 },
    }
  }

  #target(route: Route): Record<string, unknown> {
    const { target, forwarder, connectionsMax } = route
    const compress = route.compress && { bytesMin: 0 }
    if (target === 'task') return { task: own('reception.ts'), compress }
    if (target === 'worker') return { worker: own('shop.ts'), compress }
    if (target === 'files') return { files: join(this.#folder, 'files'), compress }
    if (target === 'redirect') return { host: '*.shop.test', redirect: 'https://{host}/new/*' }
    if (forwarder) return { forwarder, upstreams: serversOf(route).map((name) => this.#urls[name]) }
    const upstreams = serversOf(route).map((name, i) => ({
      url: this.#urls[name],
      backup: route.backend === 'backup' && i > 0,
      connectionsMax,
      ...(name === 'tls' && { tls: { verify: false, serverName: HOST } }),
      ...(name.startsWith('proxy') && { sendProxyProtocol: name.slice(-2) }),
    }))
    return {
      upstreams,
      compress,
      hedge: route.hedge && { afterMs: 5 },
      mirror: route.mirror && { upstreams: [this.#urls['mirror']] },
      requestBuffers: route.buffers,
      ...(route.edits && {
        tryFiles: join(this.#folder, 'files'),
        cookieFlags: { '*': { httpOnly: true } },
        requestHeaders: { remove: [{ regex: '^x-(user|subject)' }] },
        responseHeaders: { remove: [NEVER] },
        errorPages: { '5xx': join(this.#folder, 'error.html') },
        interceptErrors: false,
      }),
      sticky: route.sticky && !route.hedge ? { cookie: 'server' } : undefined,
    }
  }

  #lock({ login, addresses, users, near }: Lock, { secrets }: Rules, usesBcrypt = false): object {
    // No list may be empty.
    const nobody = USERS.length
    const names = [...users, nobody].map((user) => `user${user}`)
    const hashes = [...users, nobody].map((user) => [
      `user${user}`,
      usesBcrypt
        ? hashSync(passwordOf(user, secrets), BCRYPT_SALT)
        : hashOf(passwordOf(user, secrets)),
    ])
    const url = this.#urls['login']
    const auth = {
      basic: { users: Object.fromEntries(hashes), userHeader: 'X-User' },
      jwt: {
        jwks: `${url}/keys`,
        anyIssuer: true,
        audience: names,
        cookie: 'token',
        headers: { 'X-User': 'sub' },
        timeoutMs: 60_000,
      },
      forward: { url: `${url}/${users.join('')}`, headers: ['X-User'], timeoutMs: 60_000 },
    }
    const listed = addresses === 'deny' ? USERS.filter((user) => !near.includes(user)) : near
    const list = addresses && {
      [addresses.split(' ')[0]!]: [...listed, nobody].flatMap(addressesOf),
      // Clients that pose as others send the headers of a proxy from loopback addresses.
      allowForwarded: addresses !== 'deny',
    }
    if (login === undefined) return { ...list }
    if (login === 'certificate') return { ...list, headers: { 'X-Subject': '*' } }
    const satisfy = addresses === 'allow or login' ? 'any' : undefined
    return { ...list, satisfy, auth: { [login]: auth[login] } }
  }
}
