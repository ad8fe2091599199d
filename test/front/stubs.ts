/** The far side of a front, the wire alone: members, data ports, pools, hosts. */

import type { RequestListener, Server } from 'node:http'
import type { Duplex } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { pino } from 'pino'
import { type ErrorCode, errorBody } from '../../src/base/errors.ts'
import { mapSchema } from '../../src/config/schema/map.ts'
import { type Config, configSchema } from '../../src/config/schema.ts'
import { ClientRequest, type Sender } from '../../src/front/plan/client-request.ts'
import type { KnownMember, MemberChange, MemberMeta, Membership } from '../../src/gossip/types.ts'
import { LINK_PROTOCOL, type OwnerAddress } from '../../src/wire/headers.ts'
import { answerLine, type OwnerQuestion, questionsIn } from '../../src/wire/owner-questions.ts'
import { encodeFrame, type Frame, FrameDecoder } from '../../src/wire/sessions/session-frames.ts'
import type { Listening } from '../helpers/servers.ts'
import { serve } from '../helpers/servers.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { load } from '../placement/loads.ts'

export const log = pino({ level: 'silent' })

/** A configuration with what a test says, valid, at ports of the system's choice. */
export function testConfig(parts: Record<string, unknown>): Config {
  const file = configSchema.parse({
    listeners: [{ http: '127.0.0.1:0' }],
    log: { level: 'silent' },
    ...parts,
    front: { shards: 1, drainTimeoutMs: 500, ...(parts['front'] as object | undefined) },
    // A check that is slow because other tests slow the machine down is no failed one.
    health: { timeoutMs: 10_000, ...(parts['health'] as object | undefined) },
  })
  const map = mapSchema.parse({
    cluster: 'test',
    epoch: 1,
    nodes: [{ id: 'n1', host: '127.0.0.1', gossip: 1, data: 2, admin: 3 }],
  })
  const { key, keyFile: _keyFile, ...settings } = file
  return {
    ...(settings as typeof settings & Pick<Config, 'routes' | 'listeners' | 'push' | 'commands'>),
    keys: [key].flat().filter((each) => each !== ''),
    keyFile: undefined,
    gossip: { preset: 'local' },
    file: '/aries.yaml',
    mapFile: '/m',
    map,
    tasks: new Map(),
    classes: new Map(),
  }
}

/** A GET of `target` as the engine has parsed it. */
export function requestHead(
  target: string,
  lines: readonly string[] = [],
  peer = '127.0.0.1',
): ClientRequest {
  const head = [`GET ${target} HTTP/1.1`, 'Host: x', ...lines, '', '']
  return new ClientRequest(head.join('\r\n'), senderOf(peer))
}

/** A client that is not trusted, of a front with the defaults. */
export function senderOf(address: string): Sender {
  const init = { connectTo: [], uriBytesMax: 8_192, forwarded: false, via: undefined }
  return { address, scheme: 'http', trust: undefined, lines: '', init }
}

export const IDLE = load({ cpuCapacity: 1, connectionsMax: 1_000 })

const META: MemberMeta = {
  incarnation: 1,
  poolPort: 0,
  hostPorts: [],
  cordoned: false,
  draining: false,
}

export function node(id: string, parts: Partial<KnownMember> = {}, meta: Partial<MemberMeta> = {}) {
  const member: KnownMember = {
    id,
    role: 'node',
    host: '127.0.0.1',
    gossipPort: 1,
    dataPort: 0,
    adminPort: 1,
    state: 'alive',
    boot: 1,
    version: 1,
    load: IDLE,
    loadAgeMs: 0,
    ...parts,
    meta: { ...META, ...meta },
  }
  return member
}

export class StubMembership implements Membership {
  readonly selfId = 'f1'
  readonly refused: string[] = []
  #members: KnownMember[]
  readonly #listeners = new Set<(change: MemberChange) => void>()

  constructor(members: KnownMember[] = []) {
    this.#members = members
  }

  set(member: KnownMember): void {
    const before = this.member(member.id)?.state
    this.#members = [...this.#members.filter(({ id }) => id !== member.id), member]
    for (const listener of this.#listeners) listener({ member, before })
  }

  async start(): Promise<void> {}
  async leave(): Promise<void> {}
  async stop(): Promise<void> {}

  members(): readonly KnownMember[] {
    return this.#members
  }

  member(id: string): KnownMember | undefined {
    return this.#members.find((member) => member.id === id)
  }

  onChange(listener: (change: MemberChange) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  setLoad(): void {}
  setMeta(): void {}

  reportRefused(id: string): void {
    this.refused.push(id)
  }
}

/** A port of a member. It refuses links. */
export function serveMember(t: Teardown, handle: RequestListener): Promise<Listening<Server>> {
  return serve(t, (request, response) => {
    if (request.headers.upgrade === LINK_PROTOCOL) response.writeHead(400).end()
    else handle(request, response)
  })
}

/** The data port of a node: answers each question with what `answer` returns or throws. */
export function serveData(
  t: Teardown,
  answer: (question: OwnerQuestion) => OwnerAddress | ErrorCode | Promise<OwnerAddress | ErrorCode>,
): Promise<Listening<Server>> {
  return serveMember(t, async (request, response) => {
    const text = String(await buffer(request))
    response.writeHead(200)
    response.flushHeaders()
    const answers = questionsIn(JSON.parse(text) as object).map(async (question, n) => {
      const result = await answer(question)
      const failed = typeof result === 'string'
      response.write(answerLine(n, failed ? errorBody(result, 'stub') : result))
    })
    await Promise.all(answers)
    response.end()
  })
}

/** A host for sessions: keeps the frames it got, sends what the test wants. */
export class StubHost {
  readonly node: string
  readonly port: number
  readonly frames: Frame[] = []
  readonly kill: () => Promise<void>
  onFrame: (frame: Frame) => void = () => {}
  #socket: Duplex | undefined

  static async open(t: Teardown, name: string): Promise<StubHost> {
    return new StubHost(name, await serveMember(t, () => {}))
  }

  constructor(name: string, stub: Listening<Server>) {
    this.node = name
    this.port = stub.port
    this.kill = stub.kill
    stub.server.on('upgrade', (_request, socket: Duplex) => {
      socket.write('HTTP/1.1 101 x\r\nConnection: Upgrade\r\nUpgrade: aries-session\r\n\r\n')
      socket.on('error', () => {})
      this.#socket = socket
      const decoder = new FrameDecoder()
      socket.on('data', (chunk: Buffer) => {
        for (const frame of decoder.push(chunk)) {
          this.frames.push(frame)
          this.onFrame(frame)
        }
      })
    })
  }

  owner(epoch: number): OwnerAddress {
    return { node: this.node, host: '127.0.0.1', port: this.port, epoch }
  }

  send(frame: Frame): void {
    this.#socket!.write(encodeFrame(frame))
  }

  cutLink(): void {
    this.#socket!.destroy()
  }

  of<T extends Frame['type']>(type: T): Extract<Frame, { type: T }>[] {
    return this.frames.filter((frame) => frame.type === type) as Extract<Frame, { type: T }>[]
  }
}
