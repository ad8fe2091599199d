import pg from 'pg'
import { followedValues } from '../../../base/environment-file.ts'
import { AriesError } from '../../../base/errors.ts'
import type { Logger } from '../../../base/log.ts'
import { hideProjectVariables } from '../../../base/project-variables.ts'
import { readText } from '../../../base/text.ts'
import { type Login, passwordOf } from './password-file.ts'
import { areShared, isPooled, type Pooling } from './pooler.ts'
import { allowPlainText, plainTextWords } from './tls-offer.ts'
import { type PostgresOptions, parsePostgresUrl, postgresDescription } from './url.ts'

const SHARED_CONNECTIONS =
  'a pooler such as PgBouncer shares connections between transactions: set `pool_mode = session` in the pooler; otherwise a node learns late that its workers were taken over'

export const isWrongPassword = (error: object): boolean => 'code' in error && error.code === '28P01'

/** The members of `pg.Client` that its types do not have. */
interface Internals {
  password: ((login: Login) => Promise<string | undefined>) | string | null
  readonly connection: NodeJS.EventEmitter & { readonly stream: { destroy(error: Error): void } }
}

/** Makes connections with the current settings. The files that the URL names are read again for each. */
export class Connector {
  /** The client for one connection. */
  readonly Client: new (
    config?: pg.ClientConfig,
    hostIndex?: number,
  ) => pg.Client
  readonly #log: Logger
  /** The index of the host of each connection that is open or being made. */
  readonly #hosts = new Map<pg.Client, number>()
  /** The connections that are being made to the host whose turn it was. */
  readonly #attempts = new Set<pg.Client>()
  #url: string
  /** The latest valid settings. */
  options: PostgresOptions
  #problem: string | undefined
  #hasWarnedOfPlainText = false
  /** Index of the line of `passwordFile` for new connections, modulo the number of lines. */
  #passwordIndex = 0
  passwordCount = 1
  /** The first result is kept, because the test needs a further connection. */
  #isShared: Promise<boolean> | undefined
  /** Index of the host for new connections, modulo the number of hosts. */
  hostIndex = 0

  /** Throws an `Error` for a URL that is not valid, see `parsePostgresUrl`. */
  constructor(deps: { log: Logger }, url: string) {
    this.#log = deps.log
    this.#url = url
    this.options = parsePostgresUrl(url)
    const settings = (hostIndex = this.hostIndex): pg.ClientConfig => this.#settings(hostIndex)
    const add = (client: pg.Client, hostIndex?: number): void => {
      this.#secure(client as unknown as Internals)
      if (this.options.isTlsOptional) this.#allowPlainText(client)
      this.#hosts.set(client, (hostIndex ?? this.hostIndex) % this.options.urls.length)
      client.once('end', () => this.#hosts.delete(client))
      if (hostIndex !== undefined) return
      this.#attempts.add(client)
      const forget = (): void => void this.#attempts.delete(client)
      client.once('connect', forget).once('end', forget)
    }
    this.Client = class extends pg.Client {
      constructor(config?: pg.ClientConfig, hostIndex?: number) {
        using _ = hideProjectVariables()
        super({ ...config, ...settings(hostIndex) })
        add(this, hostIndex)
      }
    }
  }

  /** The host is unreachable, a standby or read-only. New connections go to the next one, if the URL has several. */
  skipHost(hostIndex: number): void {
    if (hostIndex === this.hostIndex) this.hostIndex += 1
  }

  /** The connections of a process that may have `max` by default. */
  connections(max = Number.POSITIVE_INFINITY): number {
    const { connections, hasConnections } = this.options
    return hasConnections ? connections : Math.min(connections, max)
  }

  /** New connections go to this host. The index grows, so that the failure of an earlier attempt does not skip it. */
  useHost(hostIndex: number): void {
    const { length } = this.options.urls
    this.hostIndex += length - (this.hostIndex % length) + hostIndex
  }

  hostOf(client: pg.Client): number {
    return this.#hosts.get(client) ?? 0
  }

  /** What is between a new connection and the server. */
  async poolingOf(client: pg.Client): Promise<Pooling> {
    if (!(await isPooled(client))) return 'none'
    this.#isShared ??= this.#testSharing(client).catch(() => {
      // The pooler may have no connection left. The next connection tests again, and this one does what is safe in both modes.
      this.#isShared = undefined
      return true
    })
    return (await this.#isShared) ? 'transaction' : 'session'
  }

  async #testSharing(client: pg.Client): Promise<boolean> {
    const config = { application_name: 'aries', query_timeout: this.options.connectTimeoutMs }
    const other = new this.Client(config, this.hostOf(client))
    other.on('error', () => undefined)
    try {
      await other.connect()
      const isShared = await areShared(client, other)
      if (isShared) this.#log.warn({ store: postgresDescription(this.#url) }, SHARED_CONNECTIONS)
      return isShared
    } finally {
      void other.end().catch(() => undefined)
    }
  }

  /** Ends connections without waiting for their server, which fails their calls. */
  destroyAll(except?: pg.Client): void {
    for (const client of this.#hosts.keys()) {
      if (client !== except) client.connection.stream.destroy()
    }
  }

  /** Ends the attempts to connect to other hosts than this one, whose machines may be silent. */
  abandonOtherHosts(hostIndex: number): void {
    for (const client of this.#attempts) {
      if (this.hostOf(client) !== hostIndex) client.connection.stream.destroy()
    }
  }

  /** Connections that are made from now on use this URL. */
  setUrl(url: string): void {
    this.#url = url
  }

  #settings(hostIndex: number): pg.ClientConfig {
    this.#reload()
    const { urls, ssl, sslnegotiation, channelBinding } = this.options
    return {
      connectionString: withCurrentLogin(urls[hostIndex % urls.length]!),
      ssl,
      sslnegotiation,
      enableChannelBinding: channelBinding !== 'disable',
      connectionTimeoutMillis: this.options.connectTimeoutMs,
      // Firewalls and NAT silently drop connections that are idle for minutes.
      keepAlive: true,
      keepAliveInitialDelayMillis: this.options.keepAliveMs,
    }
  }

  #secure(client: Internals): void {
    const { passwordFile, channelBinding } = this.options
    if (passwordFile !== undefined) {
      const index = this.#passwordIndex
      client.password = async () => {
        const passwords = await passwordsIn(passwordFile)
        this.passwordCount = passwords.length
        return passwords[index % passwords.length]
      }
      client.connection.on('errorMessage', (error: Error) => {
        if (isWrongPassword(error)) this.#passwordIndex = index + 1
      })
    }
    client.password ??= passwordOf
    if (channelBinding === 'require') requireBinding(client)
  }

  /** A check or a push refuses such a server, but the state that is there must stay in reach. */
  #allowPlainText(client: pg.Client): void {
    allowPlainText(client, (isRemote) => {
      if (!isRemote || this.#hasWarnedOfPlainText) return
      this.#hasWarnedOfPlainText = true
      this.#log.warn(`store: ${plainTextWords(client.host)}`)
    })
  }

  /** A file may be missing while it is replaced, so the previous settings stay until it is valid. */
  #reload(): void {
    try {
      this.options = parsePostgresUrl(this.#url)
      this.#problem = undefined
    } catch (error) {
      const { message } = error as Error
      if (message !== this.#problem) {
        this.#log.warn(
          { reason: message },
          'the changed settings of the store cannot be used, so the previous settings stay in use; correct what the field `reason` names',
        )
      }
      this.#problem = message
    }
  }
}

/** The driver would take a missing user or password from `process.env`, which stays the same while a process runs. */
function withCurrentLogin(text: string): string {
  const { PGUSER: user, PGPASSWORD: password } = followedValues()
  if (!user && !password) return text
  const url = new URL(text)
  const { searchParams } = url
  if (user && !url.username && !searchParams.get('user')) searchParams.set('user', user)
  if (password && !url.password && !searchParams.get('password'))
    searchParams.set('password', password)
  return url.href
}

async function passwordsIn(file: string): Promise<string[]> {
  try {
    return (await readText(file)).match(/[^\r\n]+/g) ?? ['']
  } catch (error) {
    throw new Error(`passwordFile cannot be read: ${(error as Error).message}`, { cause: error })
  }
}

/** Ends the connection before a password is sent to a server that does not bind it to TLS. */
function requireBinding({ connection }: Internals): void {
  let isBound = false
  const refuse = (): void => {
    if (isBound) return
    const words = 'the server does not support channel binding, which the url requires'
    connection.stream.destroy(new AriesError('ARIES_E_STORE', words))
  }
  connection.on('authenticationSASL', ({ mechanisms }: { mechanisms: readonly string[] }) => {
    isBound = mechanisms.includes('SCRAM-SHA-256-PLUS')
    refuse()
  })
  for (const event of ['CleartextPassword', 'MD5Password', 'Ok']) {
    connection.on(`authentication${event}`, refuse)
  }
}
