import { plainAddress } from '../../base/address.ts'
import { limitReached } from '../../base/limits.ts'
import type { Connection } from '../../net/connection.ts'
import { peerOf } from '../../net/proxy-protocol.ts'
import { ConnectionLogin } from '../../route/connection-login.ts'
import type { ClientIdentity } from '../../route/request.ts'
import { identityOf } from '../listeners/client-auth.ts'
import { knownPeer } from '../listeners/intake.ts'
import type { Admission } from '../listeners/listeners.ts'
import type { Sender } from '../plan/client-request.ts'
import { type Forwarding, forwardedLines, type Scheme } from '../plan/forwarding.ts'
import type { Target } from '../plan/target.ts'
import type { ClientConnection, EngineContext } from './context.ts'
import { LOGINS_PER_PROXY_MAX } from './limits.ts'
import { UpstreamPools } from './upstream-pools.ts'

/** The longest time that `setTimeout` accepts. */
const TIMER_MS_MAX = 2 ** 31 - 1

/** The other end of a client connection. */
export class Peer implements Sender {
  readonly address: string
  readonly scheme: Scheme
  trust: Forwarding | undefined
  readonly lines: string
  readonly identity: ClientIdentity | undefined
  init: EngineContext['init']
  readonly socket: Connection
  readonly admission: Admission
  readonly #engine: EngineContext
  /** Ends the connection when the result of its certificate's check is out of date. */
  readonly #expiry: NodeJS.Timeout | undefined
  /** For targets that get a PROXY header. */
  #pools: UpstreamPools | undefined
  /** By the address of the client, because a trusted proxy may send the requests of several on one connection. */
  #logins: Map<string, ConnectionLogin> | undefined

  constructor(
    engine: EngineContext,
    socket: Connection,
    admission: Admission,
    client: Pick<ClientConnection, 'dismiss'>,
  ) {
    this.admission = admission
    this.#engine = engine
    this.init = engine.init
    this.socket = socket
    this.address = plainAddress(socket.remoteAddress ?? '')
    const isEncrypted = 'encrypted' in socket
    const usesTls = isEncrypted || admission.isHttps || knownPeer(socket)?.usesTls
    this.scheme = usesTls ? 'https' : 'http'
    this.identity = isEncrypted ? identityOf(socket) : undefined
    this.lines = forwardedLines(this.address, this.scheme)
    this.renew()
    const untilMs = this.identity?.untilMs
    if (untilMs !== undefined) {
      const leftMs = Math.min(Math.max(untilMs - Date.now(), 0), TIMER_MS_MAX)
      this.#expiry = setTimeout(() => client.dismiss(false), leftMs).unref()
    }
  }

  /** Whether the checks at the start of the connection still hold. If not, it may begin no request. */
  get isAdmitted(): boolean {
    const untilMs = this.identity?.untilMs
    return !this.admission.isOver && (untilMs === undefined || Date.now() < untilMs)
  }

  /** Whether NTLM or Negotiate has logged in on this connection. */
  get hasLogins(): boolean {
    return this.#logins !== undefined
  }

  /** Call it when the settings of the engine have changed. */
  renew(): void {
    const { forwarding, init } = this.#engine
    this.init = init
    this.trust = forwarding.trusts(this.address) ? forwarding : undefined
  }

  loginOf(address: string, begins: boolean): ConnectionLogin | undefined {
    const known = this.#logins?.get(address)
    if (known !== undefined || !begins) return known
    const login = new ConnectionLogin()
    this.#logins ??= new Map()
    this.#logins.set(address, login)
    if (this.#logins.size > LOGINS_PER_PROXY_MAX) {
      limitReached(
        'fixed.authenticationsPerProxy',
        'one connection of a proxy had too many Windows authentications (NTLM), so the oldest was ended',
      )
      const [oldest] = this.#logins.keys()
      this.#logins.get(oldest!)!.close()
      this.#logins.delete(oldest!)
    }
    return login
  }

  /** The pools for a request to `target`: those of this client alone if the target ties a connection to a client. */
  poolsFor(target: Target, login: ConnectionLogin | undefined): UpstreamPools {
    const shared = this.#engine.pools
    if (login !== undefined && target.process === undefined) {
      return login.own(shared, () => this.#newPools(true))
    }
    if (target.sendProxy === undefined) return shared
    this.#pools ??= this.#newPools(false)
    return this.#pools
  }

  #newPools(isOfLogin: boolean): UpstreamPools {
    return new UpstreamPools(this.#engine.pools.deps, { client: peerOf(this.socket), isOfLogin })
  }

  /** Call it when the client disconnects. Closes the connections that only this client uses. */
  left(): void {
    clearTimeout(this.#expiry)
    this.#pools?.close()
    this.#pools?.destroy()
    if (this.#logins !== undefined) for (const login of this.#logins.values()) login.close()
  }
}
