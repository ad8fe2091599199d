import { Readable } from 'node:stream'
import type { Dispatcher } from 'undici'
import type { ClusterInfo, ClusterMember } from '../../admin/api.ts'
import { type Operation, requestOf } from '../../admin/operation.ts'
import {
  type AdminCalls,
  type Given,
  OPERATIONS,
  type OperationName,
  type PathParamsOf,
  type ResultOf,
} from '../../admin/operations.ts'
import { absentFrom, PARTIAL_HEADER, partialWarning } from '../../admin/partial.ts'
import { adminAddressOf, harmless } from '../../admin/text.ts'
import { isLoopback, parseAddress } from '../../base/address.ts'
import { AriesError, fromBody } from '../../base/errors.ts'
import { parseJson } from '../../base/json.ts'
import { adminTokens } from '../../base/keys.ts'
import { Agent } from '../../base/undici.ts'
import { adminConnector, isTunnelled, UNKNOWN_KEY, wayTo } from '../../wire/admin-connector.ts'
import { HEADER } from '../../wire/headers.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { print, printJson, remark } from '../terminal/output.ts'
import { type KeySource, localKeys, localOrMemberKeys } from './cluster-keys.ts'

// Commands that change a cluster print its name, because the current folder may not be the one the
// user thinks of.

/** Result of a change, with the name of the cluster, as `--json` prints it. */
type WithCluster<T> = T extends readonly (infer E)[]
  ? WithCluster<E>[]
  : T & { cluster: string | undefined }

/** Runs `ask` after printing to stderr which cluster it will change. `members`: those of the cluster. */
export function changing<T extends object>(
  options: ReadOptions,
  ask: (
    client: AdminClient,
    members: readonly ClusterMember[],
    info: ClusterInfo | undefined,
  ) => Promise<T>,
): Promise<WithCluster<T>> {
  return withClient(options, async (client) => {
    const info = await client.call('cluster').catch((error: AriesError) => {
      // A change has no time limit, and would wait for a member that does not answer. It reports other errors itself.
      if (error.cause !== undefined) throw error
    })
    const cluster = info?.cluster
    if (cluster && !options.json) remark(`cluster ${harmless(cluster)} at ${wayTo(options.admin)}`)
    return named(await ask(client, info?.members ?? [], info ?? undefined), cluster)
  })
}

/** Runs the `command` of an operation. */
export async function runPlainCommand(
  name: OperationName,
  params: object,
  options: ReadOptions,
): Promise<void> {
  const { http, command }: Operation = OPERATIONS[name]
  const ask = (client: AdminClient) => client.call(name, params) as Promise<object>
  const result = await (http.startsWith('GET') ? gathering(options, ask) : changing(options, ask))
  if (options.json) printJson(result)
  else print(await command!.text(result, params))
}

function named<T extends object>(answer: T, cluster: string | undefined): WithCluster<T> {
  // JSON omits undefined fields.
  const name = (one: object): object => ({ cluster, ...one })
  return (Array.isArray(answer) ? answer.map(name) : name(answer)) as WithCluster<T>
}

/** Requests data or changes from every live front at its own admin port. */
export async function eachFront<T>(
  options: ReadOptions,
  ask: (client: AdminClient) => Promise<T>,
): Promise<[front: string, answer: T][]> {
  const { members } = await withClient(options, (client) => client.call('cluster'))
  const fronts = members.filter(({ role, state }) => role === 'front' && state === 'alive')
  if (fronts.length === 0)
    throw new AriesError('ARIES_E_NO_TARGET', 'no front is alive; `aries status` shows the members')
  warnOfMissingFronts(members, fronts)
  return Promise.all(
    fronts.map(async (front): Promise<[string, T]> => [front.id, await withMember(front, ask)]),
  )
}

const CONNECT_TIMEOUT_MS = 2_000
const READ_TIMEOUT_MS = 15_000
/** Enough for a cluster of a million workers. Limits the memory that a faulty server can fill. */
const ANSWER_BYTES_MAX = 512 * 1024 * 1024

/** Client of the admin API of one front or node. Throws the errors that it answers, or `ARIES_E_ADMIN_UNREACHABLE`. */
export class AdminClient implements AdminCalls {
  /** The members whose part a response has lacked. */
  readonly missing = new Set<string>()
  #address: string
  /** Where to ask when nothing listens at `#address`. */
  #others: readonly string[] = []
  readonly #keys: KeySource
  readonly #agent: Agent
  /** For files, which are streamed and therefore unlimited. */
  readonly #fileAgent: Agent
  /** Empty if there is no cluster key. */
  #token: string | undefined
  /** A server on this machine does not have the key, as under `aries dev`. It is asked plainly, and gets no token. */
  #isKeyRefused = false

  readonly #member: string | undefined

  /** `address`: host:port. `member`: the id of the member that must answer. */
  constructor(
    address: string,
    keys: KeySource = localKeys(),
    member?: string,
    connectMs = isLocal(address) ? READ_TIMEOUT_MS : CONNECT_TIMEOUT_MS,
  ) {
    this.#address = address
    const source = localOrMemberKeys(address, keys)
    this.#keys = async () => (this.#isKeyRefused || isTunnelled() ? { keys: [] } : source())
    this.#member = member
    this.#agent = agentFor(this.#keys, ANSWER_BYTES_MAX, connectMs)
    this.#fileAgent = agentFor(this.#keys, Number.MAX_SAFE_INTEGER, connectMs)
  }

  /** Lets the client follow these members to the addresses that a restart gives them. */
  follow(members: readonly ClusterMember[]): this {
    this.#others = members.flatMap(({ nextAdmin }) => nextAdmin ?? [])
    return this
  }

  /** A change has no time limit. */
  call<N extends OperationName>(
    name: N,
    ...[params]: object extends PathParamsOf<N> ? [params?: Given<N>] : [params: Given<N>]
  ): Promise<ResultOf<N>> {
    const request = requestOf(OPERATIONS[name], params)
    if (request.method === 'POST') return this.#ask(request)
    return this.#ask({ ...request, signal: AbortSignal.timeout(READ_TIMEOUT_MS) })
  }

  /** Sends a file, or a stream as it arrives. */
  upload<N extends OperationName>(
    name: N,
    params: Given<N>,
    content: Blob | Readable,
  ): Promise<ResultOf<N>> {
    // undici accepts blobs, but its types do not.
    const body = content as Readable
    return this.#ask({ ...requestOf(OPERATIONS[name], params), body, bodyTimeout: 0 })
  }

  download<N extends OperationName>(name: N, params: Given<N>): Promise<Readable> {
    return this.#open(requestOf(OPERATIONS[name], params))
  }

  /** Reads a response that may arrive slowly. */
  stream<N extends OperationName>(name: N, params: Given<N>): Promise<Readable> {
    return this.#open({ ...requestOf(OPERATIONS[name], params), bodyTimeout: 0 })
  }

  /** The response as it is, whatever its status. */
  get(path: string, headers: Record<string, string>): Promise<Dispatcher.ResponseData> {
    const signal = AbortSignal.timeout(READ_TIMEOUT_MS)
    return this.#send({ method: 'GET', path, headers, signal })
  }

  async close(): Promise<void> {
    await Promise.all([this.#agent.destroy(), this.#fileAgent.destroy()])
  }

  async #open(request: AdminRequest): Promise<Readable> {
    const response = await this.#send({ ...request, isFile: true })
    return response.statusCode === 200 ? response.body : this.#resultOf<never>(response)
  }

  async #ask<T>(request: AdminRequest): Promise<T> {
    return this.#resultOf<T>(await this.#send(request))
  }

  /** Sends the request with a token. On 401, retries it with the tokens of the other keys. */
  async #send(request: AdminRequest): Promise<Dispatcher.ResponseData> {
    this.#token ??= adminTokens((await this.#keys()).keys)[0] ?? ''
    const refused = [this.#token]
    let response = await this.#request(request)
    while (response.statusCode === 401 && !(request.body instanceof Readable)) {
      const token = adminTokens((await this.#keys()).keys).find((each) => !refused.includes(each))
      if (token === undefined) return response
      await response.body.dump()
      refused.push(token)
      this.#token = token
      response = await this.#request(request)
    }
    return response
  }

  async #request(
    { isFile = false, ...request }: AdminRequest,
    [address, ...others] = [...new Set([this.#address, ...this.#others])],
  ): Promise<Dispatcher.ResponseData> {
    const token = this.#isKeyRefused ? '' : this.#token
    try {
      const headers = {
        ...(request.headers as Record<string, string> | undefined),
        ...(token && { [HEADER.auth]: token }),
        ...(this.#member !== undefined && { [HEADER.member]: this.#member }),
      }
      const agent = isFile ? this.#fileAgent : this.#agent
      const response = await agent.request({ origin: `http://${address}`, ...request, headers })
      if (address !== this.#address) this.#others = [...this.#others, this.#address]
      this.#address = address!
      return response
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException
      if (code === 'ECONNREFUSED' && others.length > 0 && !(request.body instanceof Readable))
        return this.#request({ isFile, ...request }, others)
      const hasNoKey = code?.startsWith('ERR_SSL_')
      if (!token || !hasNoKey || !isLocal(this.#address) || request.body instanceof Readable)
        return this.#unreachable(error as Error)
      this.#isKeyRefused = true
      return this.#request({ isFile, ...request })
    }
  }

  #unreachable(error: Error): never {
    const why = reasonOf(error)
    const message = `no front or node answers at ${wayTo(this.#address)}: ${why}`
    throw new AriesError('ARIES_E_ADMIN_UNREACHABLE', message, { cause: error })
  }

  async #resultOf<T>({ statusCode, headers, body }: Dispatcher.ResponseData): Promise<T> {
    for (const id of headers[PARTIAL_HEADER]?.toString().split(', ') ?? []) this.missing.add(id)
    const value = parseJson(await body.text().catch((error: Error) => this.#unreachable(error)))
    if (statusCode < 300 && value !== undefined) return value as T
    const error = fromBody(value)
    if (statusCode === 401 && error?.message.includes('this member has no cluster key')) throw error
    if (statusCode === 401 && error && this.#isKeyRefused) {
      const message = `${this.#address} has another cluster key than this command, and says: ${error.message}`
      throw new AriesError('ARIES_E_UNAUTHORIZED', message)
    }
    if (statusCode === 401 && error && this.#token === '') {
      const how = 'set ARIES_CLUSTER_KEY, or run the command as a user who can read the key'
      const message = `this command has no cluster key: ${how}. ${this.#address} says: ${error.message}`
      throw new AriesError('ARIES_E_UNAUTHORIZED', message)
    }
    if (error?.code === 'ARIES_E_NO_ENDPOINT') {
      const why = 'a member runs an older release of Aries than this command'
      const todo = 'upgrade all members with `aries restart`, or ask a newer member with --admin'
      throw new AriesError(error.code, `${error.message}, because ${why}; ${todo}`)
    }
    throw (
      error ??
      new AriesError(
        'ARIES_E_ADMIN_UNREACHABLE',
        `the server at ${this.#address} is not the admin API of Aries (status ${statusCode})`,
      )
    )
  }
}

interface AdminRequest extends Omit<Dispatcher.RequestOptions, 'origin'> {
  readonly isFile?: boolean
}

function isLocal(address: string): boolean {
  return isLoopback(parseAddress(address)?.host ?? '')
}

function agentFor(keys: KeySource, maxResponseSize: number, connectMs: number): Agent {
  return new Agent({
    connect: adminConnector(keys, connectMs),
    allowH2: false,
    headersTimeout: 0,
    bodyTimeout: READ_TIMEOUT_MS,
    maxResponseSize,
  })
}

export function withClient<T>(
  options: { readonly admin: string; readonly config?: string },
  ask: (client: AdminClient) => Promise<T>,
): Promise<T> {
  return using(new AdminClient(options.admin, localKeys(options.config)), ask)
}

/** Like `withClient`, for commands that show what several members know. Warns if one of them is missing. */
export function gathering<T>(
  options: ReadOptions,
  ask: (client: AdminClient) => Promise<T>,
): Promise<T> {
  return withClient(options, async (client) => {
    // With `--json`, an error is all that standard error has.
    const result = await ask(client).catch((error: unknown) => {
      if (!options.json) warnOfMissing(client.missing)
      throw error
    })
    warnOfMissing(client.missing)
    return result
  })
}

export function warnOfMissingFronts(
  members: readonly ClusterMember[],
  responses: readonly { readonly id: string }[],
): void {
  const fronts = members.filter(({ role }) => role === 'front')
  warnOfMissing(absentFrom(fronts, responses))
}

function warnOfMissing(missing: Iterable<string>): void {
  const warning = partialWarning(missing)
  if (warning) remark(`warning: ${harmless(warning)}`)
}

/** Like `withClient`, with one member at its own admin port, for data and actions of that member alone. */
export function withMember<T>(
  member: ClusterMember,
  ask: (client: AdminClient) => Promise<T>,
  keys?: KeySource,
): Promise<T> {
  return using(new AdminClient(adminAddressOf(member), keys, member.id).follow([member]), ask)
}

async function using<T>(client: AdminClient, ask: (client: AdminClient) => Promise<T>): Promise<T> {
  try {
    return await ask(client)
  } finally {
    await client.close()
  }
}

const REASONS: Readonly<Record<string, string>> = {
  ERR_SSL_WRONG_VERSION_NUMBER: 'it speaks no TLS; give the admin port itself, not an HTTP proxy',
  [UNKNOWN_KEY]: 'it has another cluster key',
  ECONNREFUSED: 'nothing listens there',
  ENOTFOUND: 'the host name was not found',
  UND_ERR_CONNECT_TIMEOUT: 'the connection timed out',
  ECONNRESET: 'it closed the connection',
  UND_ERR_SOCKET: 'it closed the connection',
}

function reasonOf(error: NodeJS.ErrnoException): string {
  if (error.name === 'TimeoutError') return 'it did not answer in time'
  return REASONS[error.code ?? ''] ?? error.message
}
