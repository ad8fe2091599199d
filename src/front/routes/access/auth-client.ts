import type { Agent as AgentTypes, Dispatcher } from 'undici'
import { AriesError } from '../../../base/errors.ts'
import { Agent } from '../../../base/undici.ts'
import { type ConnectionLogin, LOGIN_IDLE_MS } from '../../plan/connection-login.ts'

const BODY_BYTES_MAX = 1_048_576
const CONNECTIONS_MAX = 256

export interface AuthAnswer {
  readonly status: number
  readonly headers: readonly (readonly [string, string])[]
  readonly body: Buffer
}

/** The service closed the connection, maybe because it had been idle just before the request. */
const CLOSED = ['ECONNRESET', 'EPIPE', 'UND_ERR_SOCKET']

/** HTTP client for authentication services and key sets. */
export class AuthClient {
  #agent: Agent | undefined
  /** Without keep-alive: repeats a request that failed because an idle connection was closed. */
  #freshAgent: Agent | undefined

  /**
   * `headers`: alternating names and values. `login`: of a client that needs a connection of its own. Throws
   * `ARIES_E_AUTH_UNAVAILABLE`.
   */
  async get(
    url: string,
    headers: string[],
    timeoutMs: number,
    login?: ConnectionLogin,
  ): Promise<AuthAnswer> {
    const { origin, pathname, search } = new URL(url)
    const signal = AbortSignal.timeout(timeoutMs)
    const question = { origin, path: pathname + search, method: 'GET', headers, signal } as const
    try {
      this.#agent ??= createAgent()
      const agent = login?.own(this, createLoginAgent) ?? this.#agent
      return await send(agent, question).catch((thrown: NodeJS.ErrnoException) => {
        if (!CLOSED.includes(thrown.code ?? '')) throw thrown
        this.#freshAgent ??= createAgent({ pipelining: 0 })
        return send(this.#freshAgent, question)
      })
    } catch (thrown) {
      throw unavailable(origin, thrown)
    }
  }
}

function createAgent(options: AgentTypes.Options = {}): Agent {
  return new Agent({
    connections: CONNECTIONS_MAX,
    allowH2: false,
    // A resumed session would outlive the certificate of the service.
    maxCachedSessions: 0,
    maxResponseSize: BODY_BYTES_MAX,
    ...options,
  })
}

function createLoginAgent(): Agent {
  return createAgent({ connections: 1, keepAliveTimeout: LOGIN_IDLE_MS })
}

async function send(agent: Agent, question: Dispatcher.RequestOptions): Promise<AuthAnswer> {
  const response = await agent.request({ ...question, responseHeaders: 'raw' })
  const raw = response.headers as unknown as readonly string[]
  const headers = raw.flatMap((name, i) => (i % 2 === 0 ? [[name, raw[i + 1]!] as const] : []))
  const body = Buffer.from(await response.body.arrayBuffer())
  return { status: response.statusCode, headers, body }
}

/** The client learns only that its login cannot be checked. */
export function unavailable(where: string, cause: unknown): AriesError {
  const { code, message } = cause as NodeJS.ErrnoException
  const words = `${where} cannot be asked about the login: ${code ?? message}`
  return new AriesError('ARIES_E_AUTH_UNAVAILABLE', words, { cause })
}
