import { isIPv6 } from 'node:net'
import type { Readable } from 'node:stream'
import { untilAborted } from '../base/abort.ts'
import { type Address, formatAddress, isWildcard } from '../base/address.ts'
import { AriesError, fromBody } from '../base/errors.ts'
import type { WorkerId } from '../base/identity.ts'
import type { Tokens } from '../base/keys.ts'
import { LateAgent } from '../base/late-agent.ts'
import type { KnownMember, Membership } from '../gossip/types.ts'
import { nodeTransport } from '../net/node-transport.ts'
import type { OwnerAddress } from './headers.ts'
import { type ConnectionOptions, Links } from './links.ts'
import { type AskedNode, type OpenOrder, OwnerCalls, SILENCE_MAX_MS } from './owner-questions.ts'
import type { Rpc } from './rpc.ts'

const CONNECT_TIMEOUT_MS = 500
/** Longer than any callee waits, except in operations that have their own `timeoutMs`. */
const CALL_TIMEOUT_MS = 10_000
const ANSWER_BYTES_MAX = 64 * 1024 * 1024

function calleeAt({ host, port }: Address): AskedNode {
  return { id: formatAddress(host, port), host, dataPort: port }
}

export interface StreamAnswer {
  readonly status: number
  readonly type: string
  readonly body: Readable
}

/**
 * Calls other nodes on their data ports. An error that the peer returned is rethrown. Any other
 * failure is `ARIES_E_NODE_UNREACHABLE`; `isRefused` tells whether nothing listens on that port any
 * more. `Calls`: the calls that the caller knows, by name.
 */
export class Peers<Calls extends Record<keyof Calls, { params: unknown; result: unknown }> = Rpc> {
  readonly #membership: Pick<Membership, 'member' | 'reportRefused' | 'selfId'>
  readonly #links: Links
  readonly #agent: LateAgent
  /**
   * Pings must not wait behind slow calls, or behind a ping that was sent while the node was cut
   * off.
   */
  readonly #pings: LateAgent
  /** Files, and streams that stay open as long as a job runs. */
  readonly #streams: LateAgent
  readonly #owners: OwnerCalls
  readonly #unsubscribe: () => void

  constructor(
    deps: {
      membership: Pick<Membership, 'member' | 'reportRefused' | 'onChange' | 'selfId'>
    },
    init: { tokens: Tokens },
  ) {
    this.#membership = deps.membership
    const links = new Links(nodeTransport, init.tokens)
    this.#links = links
    this.#agent = agent(links, 'unless-encrypted', 16)
    this.#pings = agent(links, true, 4)
    this.#streams = agent(links, true, null)
    this.#owners = new OwnerCalls({ links, connectTimeoutMs: CONNECT_TIMEOUT_MS })
    this.#unsubscribe = deps.membership.onChange(({ member }) => {
      const { id, host, dataPort: port, state } = member
      if (state === 'alive' && port > 0 && id !== deps.membership.selfId) {
        links.prepare({ node: id, host, port })
        this.#owners.prepare()
      }
      if (state !== 'unreachable') return
      links.addressDown({ host, port })
      this.#owners.nodeDown(id)
    })
  }

  /**
   * `node`: its id, or the address of its data port if gossip does not know it. Throws
   * `ARIES_E_NODE_UNKNOWN` when there is no such member.
   */
  async call<N extends keyof Calls & string>(
    node: string | Address,
    name: N,
    params: Calls[N]['params'],
    { timeoutMs = CALL_TIMEOUT_MS }: { readonly timeoutMs?: number | undefined } = {},
  ): Promise<Calls[N]['result']> {
    const member = typeof node === 'string' ? this.#memberOf(node) : calleeAt(node)
    const signal = AbortSignal.timeout(timeoutMs)
    try {
      const agent = name === 'ping' ? this.#pings : this.#agent
      const request = agent.request({
        origin: `http://${formatAddress(member.host, member.dataPort)}`,
        path: `/rpc/${name}`,
        method: 'POST',
        headers: { 'content-type': 'application/json', ...this.#links.authHeader },
        body: JSON.stringify(params),
        signal,
      })
      const response = await untilAborted(request, signal)
      const answer = await readJson(response.body)
      if (response.statusCode === 200) return answer as Calls[N]['result']
      throw (
        fromBody(answer) ??
        new AriesError(
          'ARIES_E_NODE_UNREACHABLE',
          `node ${member.id} answered the call ${name} with status ${response.statusCode}`,
        )
      )
    } catch (thrown) {
      throw this.#failure(member, thrown, timeoutMs)
    }
  }

  /** Asks the node to open a worker. Cancelled as soon as gossip declares the node dead. */
  async open(node: string, id: WorkerId, open: OpenOrder): Promise<OwnerAddress> {
    const member = this.#memberOf(node)
    try {
      return await this.#owners.ask(member, { class: id.class, key: id.key, open })
    } catch (thrown) {
      throw this.#failure(member, thrown, SILENCE_MAX_MS)
    }
  }

  /**
   * undici compiles its parser during the first exchange of a process. That blocks the process for
   * 30 ms on an idle CPU and for up to 300 ms on a busy one, which must not delay the failover of a
   * dead node's workers. So this asks for a worker of a class that does not exist.
   */
  async rehearse(node: string): Promise<void> {
    try {
      await this.#owners.ask(this.#memberOf(node), { class: '-', key: '-' })
    } catch {
      // Expected: the class does not exist.
    }
  }

  /**
   * Reads a file or the output of a job from the node's data port or, with `body`, sends a file or the
   * input of a job. The response may be an `ErrorBody`.
   */
  async stream(node: string, path: string, body?: Readable): Promise<StreamAnswer> {
    const member = this.#memberOf(node)
    try {
      const response = await this.#streams.request({
        origin: `http://${formatAddress(member.host, member.dataPort)}`,
        path,
        method: body ? 'POST' : 'GET',
        headers: this.#links.authHeader,
        body: body ?? null,
      })
      const type = String(response.headers['content-type'])
      return { status: response.statusCode, type, body: response.body }
    } catch (thrown) {
      throw this.#failure(member, thrown, CALL_TIMEOUT_MS)
    }
  }

  async close(): Promise<void> {
    this.#unsubscribe()
    const agents = [this.#agent, this.#pings, this.#streams]
    await Promise.all([this.#owners.close(), ...agents.map((agent) => agent.destroy())])
    this.#links.destroy()
  }

  #memberOf(node: string): KnownMember {
    const member = this.#membership.member(node)
    if (member?.role === 'node') return node === this.#membership.selfId ? asLocal(member) : member
    throw new AriesError('ARIES_E_NODE_UNKNOWN', `there is no node "${node}" in the cluster file`)
  }

  #failure({ id, host, dataPort }: AskedNode, thrown: unknown, timeoutMs: number): AriesError {
    if (thrown instanceof AriesError) return thrown
    if (causeCode(thrown) === 'ECONNREFUSED') this.#membership.reportRefused(id)
    return new AriesError(
      'ARIES_E_NODE_UNREACHABLE',
      `node ${id} does not answer at ${formatAddress(host, dataPort)} (${describe(thrown, timeoutMs)})`,
      { cause: thrown },
    )
  }
}

/** Behind NAT, this node may not reach itself at the address that other members use. */
function asLocal(member: KnownMember): KnownMember {
  const { bind } = member
  if (bind === undefined) return member
  if (!isWildcard(bind)) return { ...member, host: bind }
  return { ...member, host: isIPv6(bind) ? '::1' : '127.0.0.1' }
}

/** Whether the error proves that nothing listens on the node's data port. */
export function isRefused(error: unknown): boolean {
  return error instanceof AriesError && causeCode(error.cause) === 'ECONNREFUSED'
}

/** `connections`: the limit per node; null for no limit. */
function agent(
  links: Links,
  ownConnection: ConnectionOptions['ownConnection'],
  connections: number | null,
): LateAgent {
  return new LateAgent({
    connect: links.connector('', { ownConnection, timeoutMs: CONNECT_TIMEOUT_MS }),
    allowH2: false,
    connections,
    pipelining: 1,
    keepAliveTimeout: 10_000,
    headersTimeout: 0,
    bodyTimeout: 0,
  })
}

async function readJson(body: AsyncIterable<Buffer>): Promise<unknown> {
  const chunks: Buffer[] = []
  let bytes = 0
  for await (const chunk of body) {
    bytes += chunk.length
    if (bytes > ANSWER_BYTES_MAX)
      throw new Error(`the other node sent an answer of more than ${ANSWER_BYTES_MAX} bytes`)
    chunks.push(chunk)
  }
  return JSON.parse(Buffer.concat(chunks).toString())
}

function causeCode(thrown: unknown): string | undefined {
  const code = (thrown as { code?: unknown } | null | undefined)?.code
  return typeof code === 'string' ? code : undefined
}

function describe(thrown: unknown, timeoutMs: number): string {
  if (thrown instanceof Error && thrown.name === 'TimeoutError') return `after ${timeoutMs} ms`
  if (thrown instanceof Error && thrown.name === 'AbortError') return 'gossip declared it dead'
  return causeCode(thrown) ?? (thrown instanceof Error ? thrown.message : String(thrown))
}
