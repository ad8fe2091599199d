import { createServer, type IncomingMessage } from 'node:http'
import type { Test } from 'tap'
import { type EngineInit, type Front, ListPicker, targetAt } from '../front/forward/harness.ts'
import { startH2 } from '../front/http2/harness.ts'
import { listen } from '../helpers/servers.ts'
import { type NativeOrigin, startNative } from './native-origins.ts'

export type Origin = 'strict' | 'lenient' | NativeOrigin

/** At the same time: each has a front of its own, for what is compared is kept by front. */
const LANES = 8
/** By it the engine's own requests are known at the origin: the client, and the request of it. */
const MARK = 'x-meant'
/** What each hop says itself. */
const OF_HOPS =
  /^(x-meant|max-forwards|host|connection|via|(x-)?forwarded.*|content-length|transfer-encoding)$/i

/** A request as the origin understood it. */
interface Understood {
  readonly method: string
  readonly target: string
  readonly lines: readonly (readonly [string, string])[]
  bodyBytes: number
  isWhole: boolean
}

export class Pair {
  front!: Front & { h2: number }
  seen: Understood[] = []
  #clients = 0

  static async start(t: Test, origin: Origin, init: Partial<EngineInit> = {}): Promise<Pair> {
    const pair = new Pair()
    const server = createServer({ insecureHTTPParser: origin === 'lenient' }, (req, res) => {
      const one = understood(req)
      pair.seen.push(one)
      req.on('data', (chunk: Buffer) => {
        one.bodyBytes += chunk.length
      })
      req.on('end', () => {
        one.isWhole = true
        res.end('ok')
      })
    })
    const { port } = await listen(t, server)
    const isNode = origin === 'strict' || origin === 'lenient'
    const target = targetAt(isNode ? port : await startNative(t, origin, port))
    const plan = () => {
      const id = `${pair.#clients}.${pair.front.heads.length - 1}`
      const picker = new ListPicker([{ ...target, id, lines: `${MARK}: ${id}\r\n` }])
      return { kind: 'forward', picker } as const
    }
    pair.front = await startH2(t, plan, init)
    return pair
  }

  /** The next client comes: what it sends is compared, and nothing of those before. */
  next(): void {
    this.front.heads.length = 0
    this.front.records.length = 0
    this.seen = []
    this.#clients++
  }

  /** Why the origin understood something that the engine did not mean; undefined: it did not. */
  fault(): string | undefined {
    for (const one of this.seen) {
      const { method, target, lines, bodyBytes, isWhole } = one
      const mark = lines.find(([name]) => name.toLowerCase() === MARK)?.[1]
      if (mark === undefined) return `it saw ${method} ${target}, which nobody sent`
      const [client, at] = mark.split('.').map(Number) as [number, number]
      // It had gone before its request was here.
      if (client < this.#clients) continue
      const meant = this.front.heads[at]
      if (meant?.method !== method || meant.target !== target) {
        return `it saw ${method} ${target} instead of ${meant?.method} ${meant?.target}`
      }
      const sent = new Set(meant.headers.map(lineOf))
      const added = lines.find((line) => !OF_HOPS.test(line[0]) && !sent.has(lineOf(line)))
      if (added) return `it saw the line ${lineOf(added)}, which was not meant`
      const record = this.front.records.find(({ targetId }) => targetId === mark)
      if (!isWhole || record === undefined || record.status < 200) continue
      if (record.bytesIn !== bodyBytes) {
        return `it saw a body of ${bodyBytes} bytes instead of ${record.bytesIn}`
      }
    }
    return undefined
  }
}

/** Checks `count` things, several at a time, as long as all is well. */
export async function inLanes(
  t: Test,
  count: number,
  start: () => Promise<Pair>,
  check: (pair: Pair, i: number) => Promise<void>,
): Promise<void> {
  let next = 0
  const lane = async (): Promise<void> => {
    const pair = await start()
    while (next < count && t.passing()) await check(pair, next++)
  }
  await Promise.all(Array.from({ length: LANES }, lane))
}

function understood({ method = '', url = '', rawHeaders: raw }: IncomingMessage): Understood {
  const lines = Array.from({ length: raw.length / 2 }, (_, i): [string, string] => [
    raw[2 * i]!,
    raw[2 * i + 1]!,
  ])
  return { method, target: url, lines, bodyBytes: 0, isWhole: false }
}

function lineOf([name, value]: readonly [string, string]): string {
  return `${name.toLowerCase()}: ${value}`
}
