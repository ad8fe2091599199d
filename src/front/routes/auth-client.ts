import type { Agent, Dispatcher } from 'undici'
import { LateAgent } from '../../base/late-agent.ts'
import { limitReached } from '../../base/limits.ts'
import { type ConnectionLogin, LOGIN_IDLE_MS } from '../../route/connection-login.ts'
import { unavailable } from '../../route/logins/login.ts'
import type { HttpAnswer, HttpClient } from '../../route/option.ts'

const BODY_BYTES_MAX = 1_048_576
const CONNECTIONS_MAX = 256

/** The service closed the connection, maybe because it had been idle just before the request. */
const CLOSED = ['ECONNRESET', 'EPIPE', 'UND_ERR_SOCKET']

/** HTTP client for authentication services and key sets. */
export class AuthClient implements HttpClient {
  #agent: LateAgent | undefined
  /** Without keep-alive: repeats a request that failed because an idle connection was closed. */
  #freshAgent: LateAgent | undefined

  async get(
    url: string,
    headers: string[],
    timeoutMs: number,
    login?: ConnectionLogin,
  ): Promise<HttpAnswer> {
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
      if (signal.aborted)
        limitReached(
          'routes[].auth.*.timeoutMs',
          `${origin} did not respond within ${timeoutMs} ms`,
        )
      throw unavailable(origin, thrown)
    }
  }
}

function createAgent(options: Agent.Options = {}): LateAgent {
  return new LateAgent({
    connections: CONNECTIONS_MAX,
    allowH2: false,
    // A resumed session would outlive the certificate of the service.
    maxCachedSessions: 0,
    maxResponseSize: BODY_BYTES_MAX,
    ...options,
  })
}

function createLoginAgent(): LateAgent {
  return createAgent({ connections: 1, keepAliveTimeout: LOGIN_IDLE_MS })
}

async function send(agent: LateAgent, question: Dispatcher.RequestOptions): Promise<HttpAnswer> {
  const response = await agent.request({ ...question, responseHeaders: 'raw' })
  const raw = response.headers as unknown as readonly string[]
  const headers = raw.flatMap((name, i) => (i % 2 === 0 ? [[name, raw[i + 1]!] as const] : []))
  const body = Buffer.from(await response.body.arrayBuffer())
  return { status: response.statusCode, headers, body }
}
