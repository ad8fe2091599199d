/** Without `sslmode`, a connection is encrypted if the server offers TLS. The driver knows only "always" and "never". */
import type { Socket } from 'node:net'
import pg from 'pg'
import { isLoopback, plainAddress } from '../../../base/address.ts'
import { parsePostgresUrl, type Variables } from './url.ts'

/** The server's answer to the request for TLS, after which it expects plain text on the same connection. */
const NO_TLS = 'N'

/** The members of `pg.Connection` that its types do not have. */
interface Internals extends NodeJS.EventEmitter {
  readonly stream: Socket
  requestSsl(): void
  attachListeners(stream: Socket): void
}

/** Lets a client with `ssl` go on in plain text if its server has no TLS. `isRemote`: over more than loopback. */
export function allowPlainText(client: pg.Client, onPlain: (isRemote: boolean) => void): void {
  const connection = client.connection as unknown as Internals
  const request = connection.requestSsl.bind(connection)
  connection.requestSsl = () => {
    const { stream } = connection
    const [ofDriver] = stream.listeners('data') as ((answer: Buffer) => void)[]
    stream.removeAllListeners('data').once('data', (answer: Buffer) => {
      if (answer.toString() !== NO_TLS) return ofDriver!(answer)
      const { remoteAddress } = stream
      onPlain(remoteAddress !== undefined && !isLoopback(plainAddress(remoteAddress)))
      if (stream.destroyed) return
      connection.attachListeners(stream)
      connection.emit('sslconnect')
    })
    request()
  }
}

export function plainTextWords(server: string): string {
  return `the server ${server} offers no TLS, so all state crosses the network in plain text; set \`ssl = on\` at the server, or add \`sslmode=disable\` to the url if nobody can listen on that network`
}

/** Asks the servers of a valid URL, and does not log in. A server that cannot be reached is no problem here. */
export async function plainTextProblem(
  url: string,
  variables: Variables,
  allowsPlain: boolean,
): Promise<string | undefined> {
  const { urls, isTlsOptional, connectTimeoutMs } = parsePostgresUrl(url, variables)
  const isByVariable = !isTlsOptional && parsePostgresUrl(url, {}).isTlsOptional
  if (!isByVariable && (allowsPlain || !isTlsOptional)) return undefined
  const ask = async (connectionString: string): Promise<string | undefined> => {
    const client = new pg.Client({
      connectionString,
      ssl: true,
      sslnegotiation: 'postgres',
      connectionTimeoutMillis: connectTimeoutMs,
    })
    let problem: string | undefined
    const end = (): void => void client.connection.stream.destroy()
    client.on('error', () => undefined).connection.once('sslconnect', end)
    allowPlainText(client, (isRemote) => {
      if (isByVariable)
        problem = `the server ${client.host} offers no TLS, but a variable such as PGSSLMODE demands it; set \`ssl = on\` at the server, or add \`sslmode=disable\` to the url if that variable is meant for another database`
      else if (isRemote) problem = plainTextWords(client.host)
      end()
    })
    await client.connect().catch(() => undefined)
    return problem
  }
  return (await Promise.all(urls.map(ask))).find(Boolean)
}
