/** The user's end of the way to a cluster through SSH. The cluster key stays on the machine, with `tunnel-end.ts`. */
import { type ClientHttp2Session, connect } from 'node:http2'
import type { Duplex } from 'node:stream'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Address, formatAddress } from '../../base/address.ts'
import { AriesError, fromBody } from '../../base/errors.ts'
import { type AdminTunnel, useTunnel } from '../../wire/admin-connector.ts'
import { mayNeedAnswer } from '../../wire/ssh/failures.ts'
import { type Remote, SERVICE_USER, Ssh } from '../../wire/ssh/ssh.ts'
import {
  FAILURE_HEADER,
  fitWindow,
  SESSION_OPTIONS,
  socketOf,
  TIMEOUT_HEADER,
} from '../../wire/ssh/tunnel-session.ts'

/** Then the next machine is tried, too. A login usually takes less. */
const NEXT_MACHINE_MS = 1_500
const GREETING_MS = 30_000
/** Of the shell, and of a release that does not know the command. */
const NO_SUCH_COMMAND = [127, 2]

interface Connection {
  readonly ssh: Ssh
  readonly remote: Remote
  readonly session: ClientHttp2Session
  readonly admin: string
  streams: number
}

/** Runs at most once, after the login and while the other end starts. It may block, and must not reject. */
export type Meanwhile = () => Promise<unknown>

/** Sends all later requests of this process through SSH. Resolves with the admin address to ask. Throws `ARIES_E_SSH`. */
export async function useSsh(
  destinations: readonly string[],
  meanwhile?: Meanwhile,
): Promise<string> {
  const tunnel = new Tunnel(destinations, await connectToAny(destinations, meanwhile))
  useTunnel(tunnel)
  return tunnel.admin
}

/** The first of the machines that leads to the cluster. The only one need not. */
export async function livingMachine(destinations: readonly string[]): Promise<Ssh> {
  if (destinations.length === 1) return Ssh.to(destinations[0]!)
  const { ssh, session } = await connectToAny(destinations)
  session.destroy()
  return ssh
}

/** Connects anew at the next request if its connection is lost, also to another machine. */
class Tunnel implements AdminTunnel {
  readonly #destinations: readonly string[]
  #connection: Connection
  #renewing: Promise<Connection> | undefined

  constructor(destinations: readonly string[], connection: Connection) {
    this.#destinations = destinations
    this.#connection = connection
  }

  get ssh(): Ssh {
    return this.#connection.ssh
  }

  get admin(): string {
    return this.#connection.admin
  }

  async findMember(): Promise<string> {
    return greet((await this.#living()).session)
  }

  /** Does not wait for the other end, which would add a round trip to each request. */
  async open(to: Address, timeoutMs: number): Promise<Duplex> {
    const connection = await this.#living().catch((error: Error) => {
      // Callers know one kind of failure of a connection.
      throw new Error(error.message)
    })
    const stream = connection.session.request({
      ':method': 'CONNECT',
      ':authority': formatAddress(to.host, to.port),
      [TIMEOUT_HEADER]: timeoutMs,
    })
    const count = (more: number): void => {
      connection.streams += more
      connection.remote.keepProcess(connection.streams > 0)
    }
    count(1)
    return stream
      .once('close', () => count(-1))
      .once('response', ({ [FAILURE_HEADER]: failure = '' }) => {
        const [code, message] = String(failure).split(/ (.*)/)
        if (code) stream.destroy(Object.assign(new Error(message), { code }))
      })
  }

  async #living(): Promise<Connection> {
    const { session } = this.#connection
    if (!session.closed && !session.destroyed) return this.#connection
    this.#renewing ??= connectToAny(this.#destinations).finally(() => {
      this.#renewing = undefined
    })
    this.#connection = await this.#renewing
    return this.#connection
  }
}

/** Machines are asked side by side, so ssh may ask the user nothing until all have failed. */
async function connectToAny(
  destinations: readonly string[],
  meanwhile?: Meanwhile,
): Promise<Connection> {
  const isOne = destinations.length === 1
  const aborts = destinations.map(() => new AbortController())
  let turn: Promise<unknown> = Promise.resolve()
  const attempts = destinations.map((destination, i) => {
    const { signal } = aborts[i]!
    const attempt = turn.then(() =>
      connectTo(destination, !isOne, signal, i === 0 ? meanwhile : undefined),
    )
    const failure = attempt.then(() => new Promise(() => {})).catch(() => {})
    turn = turn.then(() => Promise.race([failure, sleep(NEXT_MACHINE_MS, 0, { ref: false })]))
    return attempt.then((connection) => ({ connection, i }))
  })
  const errors: Error[] = []
  try {
    const { connection, i } = await Promise.any(attempts)
    for (const abort of aborts.toSpliced(i, 1)) abort.abort()
    return connection
  } catch (thrown) {
    errors.push(...(thrown as AggregateError).errors)
  }
  if (isOne) throw errors[0]
  for (const [i, destination] of destinations.entries()) {
    if (!process.stderr.isTTY || !mayNeedAnswer(errors[i]!.message)) continue
    try {
      return await connectTo(destination, false)
    } catch (error) {
      errors[i] = error as Error
    }
  }
  const lines = errors.map(({ message }) => message)
  throw new AriesError('ARIES_E_SSH', ['no machine leads to the cluster:', ...lines].join('\n  '))
}

async function connectTo(
  destination: string,
  isBatch: boolean,
  signal?: AbortSignal,
  meanwhile?: Meanwhile,
): Promise<Connection> {
  signal?.throwIfAborted()
  const ssh = await Ssh.to(destination)
  const remote = await ssh.start(['aries', 'tunnel'], { as: SERVICE_USER, isBatch, signal })
  const beganMs = performance.now()
  await meanwhile?.()
  // The other end gives up when it hears nothing for a minute.
  if (performance.now() - beganMs > GREETING_MS) {
    remote.kill()
    return connectTo(destination, isBatch, signal)
  }
  const socket = socketOf(remote.stdout, remote.stdin)
  const session = connect('http://tunnel', { ...SESSION_OPTIONS, createConnection: () => socket })
  fitWindow(session, socket)
  // Each stream reports the failure.
  session.on('error', () => {})
  const { ended } = remote
  const lose = (why: string): void => session.destroy(new Error(why))
  ended.then(
    ({ stderr }) => lose(`\`aries tunnel\` has ended${stderr && `: ${stderr}`}`),
    (error: Error) => lose(error.message),
  )
  session.once('close', () => remote.kill())
  try {
    const admin = await greet(session)
    remote.keepProcess(false)
    return { ssh, remote, session, admin, streams: 0 }
  } catch (error) {
    const isAnswer = error instanceof AriesError || (error as Error).name === 'AbortError'
    const ending = isAnswer
      ? undefined
      : await Promise.race([ended, sleep(NEXT_MACHINE_MS, undefined, { ref: false })])
    remote.kill()
    const why = NO_SUCH_COMMAND.includes(ending?.code ?? 0)
      ? 'Aries is not installed there, or is older than this command; run `aries setup`'
      : ending?.stderr || (error as Error).message
    throw new AriesError('ARIES_E_SSH', `ssh ${ssh.destination} has logged in, but ${why}`)
  }
}

async function greet(session: ClientHttp2Session): Promise<string> {
  const stream = session.request({ ':path': '/' }, { signal: AbortSignal.timeout(GREETING_MS) })
  const answer = (await json(stream)) as { admin: string }
  const error = fromBody(answer)
  if (error) throw error
  return answer.admin
}
