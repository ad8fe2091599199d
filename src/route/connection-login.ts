/**
 * NTLM and Negotiate log a connection in, not a request: the server takes all later requests on it for those of the
 * same user (RFC 4559 §6). So a client that uses them shares no connection to a server with other clients.
 */

/** Also matches `Nego2`, and a scheme in any line of the header, because servers differ in which line they read. */
const SCHEMES = /(?:^|,)[ \t]*(?:ntlm|nego|kerberos|pku2u)/i

/** How long the connection of a login stays open without a request, unless its server names a time. */
export const LOGIN_IDLE_MS = 60_000

/** Whether a request with these credentials may log its connection in. */
export function logsConnectionIn(credentials: string): boolean {
  return SCHEMES.test(credentials)
}

interface Connections {
  /** Lets running requests finish. */
  close(): unknown
}

/** What belongs to one such client, from its first credentials until it disconnects. */
export class ConnectionLogin {
  /** Ids of the servers that got its requests, the latest first. Only they may know the user. */
  servers: readonly string[] = []
  readonly #own = new Map<object, Connections>()
  #isClosed = false

  /** The connections that this client uses in place of `shared`. */
  own<T extends Connections>(shared: object, create: () => T): T {
    const known = this.#own.get(shared) as T | undefined
    if (known !== undefined) return known
    const created = create()
    if (this.#isClosed) created.close()
    else this.#own.set(shared, created)
    return created
  }

  sentTo(server: string): void {
    if (this.servers[0] === server) return
    this.servers = [server, ...this.servers.filter((id) => id !== server)]
  }

  close(): void {
    this.#isClosed = true
    for (const connections of this.#own.values()) connections.close()
  }
}
