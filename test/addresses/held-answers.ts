/** Responses and uploads that stay open until the test ends them, and an upstream for them. */
import { createHash, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http'
import { connect } from 'node:http2'
import { request as secureRequest } from 'node:https'
import { isIPv6 } from 'node:net'
import type { Readable, Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { SWITCH_ADDRESS } from '../helpers/machines.ts'
import { until } from '../helpers/until.ts'
import { PORTS } from './rig.ts'

export const PROTOCOLS = ['HTTP/1.1', 'HTTP/1.1 with TLS', 'HTTP/2'] as const
export type Protocol = (typeof PROTOCOLS)[number]
export const HELD_ROUTE = {
  path: '/held',
  upstreams: [`http://${SWITCH_ADDRESS}:${PORTS.upstream}`],
}
/** It needs many full packets. */
const PART = randomBytes(100_000).toString('hex')

/** Begins a request on a connection of its own. */
export function begin(
  protocol: Protocol,
  address: string,
  method: string,
  path: string,
): { body: Writable; response: Promise<Readable> } {
  const port = protocol === 'HTTP/1.1' ? PORTS.http : PORTS.https
  const options = { rejectUnauthorized: false, servername: 'shop.test' }
  if (protocol === 'HTTP/2') {
    const session = connect(`https://${placeOf(address, port)}`, options).on('error', ignore)
    const stream = session.request({ ':method': method, ':path': path }, { endStream: false })
    stream.on('error', ignore).once('close', () => session.close())
    // After a GOAWAY, a lost connection closes its streams without an error.
    const begun = Promise.race([once(stream, 'response'), once(stream, 'close')])
    return { body: stream, response: begun.then(() => stream) }
  }
  const send = protocol === 'HTTP/1.1' ? request : secureRequest
  const sent = send({ ...options, host: address, port, method, path, agent: false })
  const response = once(sent.on('error', ignore), 'response')
  return { body: sent, response: response.then(([first]) => first as IncomingMessage) }
}

/** The front that answers a new connection. */
export async function frontAt(address: string): Promise<string> {
  const url = `http://${placeOf(address, PORTS.http)}/front`
  const { headers } = await fetch(url, { method: 'HEAD', signal: AbortSignal.timeout(10_000) })
  return headers.get('aries-node')!
}

export class HeldAnswers {
  /** Of GETs and POSTs. */
  readonly responses: ServerResponse[] = []
  #uploads = 0
  readonly #server = createServer((incoming, response) => {
    if (incoming.method === 'PUT') {
      this.#uploads++
      text(incoming).then((body) => response.end(digestOf(body)), ignore)
    } else this.responses.push(response.on('error', ignore).writeHead(200))
    if (incoming.method !== 'PUT') response.write('first ')
  }).listen(PORTS.upstream, SWITCH_ADDRESS)

  /**
   * Begins a download, a streamed answer and an upload by each protocol. `end` sends their rest, and resolves with those
   * that were not whole. `ended` does so without sending it.
   */
  async start(address: string, protocols: readonly Protocol[] = PROTOCOLS) {
    const uploads: Writable[] = []
    const uploadsBefore = this.#uploads
    const flaws: Promise<string[]>[] = []
    for (const protocol of protocols) {
      for (const method of ['GET', 'POST', 'PUT']) {
        const { body, response } = begin(protocol, address, method, HELD_ROUTE.path)
        if (method === 'PUT') {
          uploads.push(body)
          body.write('first ')
        } else body.end()
        const expected = method === 'PUT' ? digestOf(`first ${PART}`) : `first ${PART}`
        const got = response.then(text).catch(() => 'cut')
        flaws.push(got.then((all) => (all === expected ? [] : [`${method} by ${protocol}`])))
        if (method !== 'PUT') await response
      }
    }
    await until('the uploads have begun', () => this.#uploads === uploadsBefore + uploads.length)
    const responses = this.responses.splice(0)
    const ended = async (): Promise<string[]> => (await Promise.all(flaws)).flat()
    return {
      count: flaws.length,
      ended,
      end(): Promise<string[]> {
        for (const each of [...responses, ...uploads]) each.end(PART)
        return ended()
      },
    }
  }

  close(): void {
    this.#server.close().closeAllConnections()
  }
}

function placeOf(address: string, port: number): string {
  return `${isIPv6(address) ? `[${address}]` : address}:${port}`
}

export function digestOf(body: string): string {
  return createHash('sha256').update(body).digest('hex')
}

function ignore(): void {}
