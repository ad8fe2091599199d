/** Gives the same frames to our server and its peers, step by step, and compares what they make of them. */
import { deepEqual, fail } from 'node:assert/strict'
import { inspect, isDeepStrictEqual } from 'node:util'
import type { Random } from '../../../src/base/world.ts'
import { requestText } from '../../../src/front/http2/client-heads.ts'
import { trailerLines } from '../../../src/front/http2/trailers.ts'
import { isFieldValue, isToken } from '../../../src/wire/http1/grammar.ts'
import { ParsedRequest } from '../../../src/wire/http1/request-head.ts'
import type { Field } from '../../../src/wire/http2/fields.ts'
import * as h2 from '../../../src/wire/http2/frames.ts'
import { HpackDecoder } from '../../../src/wire/http2/hpack.ts'
import { type Frame, frame, PREFACE } from '../../helpers/http2-frames.ts'
import { randomSession } from '../http2-sessions.ts'
import { chunksOf, framesOf, LIMITS } from './encoder.ts'
import { randomScript } from './script.ts'
import { Nghttpd, NodeServer, OurServer, type Outcome, type PeerServer, PING } from './servers.ts'

/** A step at which a peer differs. */
interface Case {
  readonly peer: PeerServer['name']
  readonly ours: Outcome
  readonly theirs: Outcome
  /** The first of the step. */
  readonly frame: Frame
  readonly fields: readonly Field[]
  /** Its stream was open before the step, or had been. */
  readonly state: 'idle' | 'open' | 'closed'
  readonly isConnect: boolean
  /** Our streams that are open after the step. */
  readonly open: readonly number[]
}

function codeOf({ end, resets }: Outcome): number | undefined {
  return end ?? resets[0]?.[1]
}

function refuses(outcome: Outcome): boolean {
  return codeOf(outcome) !== undefined
}

function isTrimmed({ value, trimmed }: Field): boolean {
  return value !== trimmed
}

function isInvalid({ name, value }: Field): boolean {
  return !name.startsWith(':') && !(isToken(name) && isFieldValue(value))
}

/** Whether the front answers 400 to something that the session has accepted. */
function isBadRequest({ heads, bodies }: Outcome): boolean {
  try {
    for (const head of heads) new ParsedRequest(requestText(head, true), undefined, true)
    for (const { trailers } of bodies) trailerLines(trailers, false)
    return false
  } catch {
    return true
  }
}

/** The differences that are no faults. Sections are those of RFC 9113. */
const DIFFERENCES: Record<string, (one: Case) => boolean> = {
  'a stream error may end the connection (§5.4.1), and a generic code may replace another (§5.4)':
    ({ ours, theirs }) => {
      const codes = [codeOf(ours), codeOf(theirs)]
      const isGeneric = codes.some(
        (code) => code === h2.PROTOCOL_ERROR || code === h2.INTERNAL_ERROR,
      )
      return refuses(ours) && refuses(theirs) && (isGeneric || codes[0] === codes[1])
    },
  'a malformed request may get a 400 instead of a reset (§8.1.1)': ({ ours, theirs }) =>
    refuses(theirs) && isBadRequest(ours),
  'Node drops a field with a byte that no header may have (§8.2.1)': ({ peer, ours, fields }) =>
    peer === 'node' && (refuses(ours) || isBadRequest(ours)) && fields.some(isInvalid),
  'blanks at the ends of a value are trimmed, as in HTTP/1.1 (§8.2.1)': ({ ours, fields }) =>
    !refuses(ours) && fields.some(isTrimmed),
  'trailers must not frame a message (RFC 9110 §6.5.1)': ({ state, ours, fields }) =>
    state === 'open' && refuses(ours) && fields.some(({ name }) => name === 'content-length'),
  'a tunnel has no trailers (§8.5)': ({ isConnect, ours, frame }) =>
    isConnect && frame.type === h2.HEADERS && refuses(ours),
  'each server has its own limit for a head (§10.5.1)': ({ ours, fields }) =>
    codeOf(ours) === h2.ENHANCE_YOUR_CALM && fields.length === 0,
  'a window overflows only while its response is open, and nghttpd ends some later (§6.9.2)': ({
    peer,
    ours,
    theirs,
    open,
  }) =>
    peer === 'nghttpd' &&
    !refuses(ours) &&
    theirs.resets.length > 0 &&
    theirs.resets.every(([id, code]) => code === h2.FLOW_CONTROL_ERROR && !open.includes(id)),
  'a capital in a name is malformed, also if Node drops the field for another byte (§8.2.1)': ({
    peer,
    ours,
    fields,
  }) => peer === 'node' && refuses(ours) && fields.some(({ name }) => /[A-Z]/.test(name)),
  'Node does not check PRIORITY, which is deprecated (§5.3.2, §6.3)': ({ peer, ours, frame }) =>
    peer === 'node' && frame.type === h2.PRIORITY && refuses(ours),
  'a frame on a closed stream may be an error or be ignored (§5.1)': ({ state, ours }) =>
    state === 'closed' && ours.heads.length === 0,
  'an ACK that answers nothing has no rule (§6.5.3, §6.7)': ({ frame: { type, flags }, ours }) =>
    (type === h2.SETTINGS || type === h2.PING) && (flags & h2.ACK) !== 0 && !refuses(ours),
  'nghttpd does not offer the extended CONNECT (RFC 8441 §3)': ({ peer, ours }) =>
    peer === 'nghttpd' && ours.heads.some(({ protocol }) => protocol !== ''),
  'after the GOAWAY of a client, the server chooses when to close (§6.8)': ({ frame, ours }) =>
    frame.type === h2.GOAWAY && !codeOf(ours),
}

function agrees(peer: PeerServer, ours: Outcome, theirs: Outcome): boolean {
  if (ours.end !== undefined || theirs.end !== undefined) return ours.end === theirs.end
  if (peer.name === 'node') return isDeepStrictEqual(ours, theirs)
  if (!isDeepStrictEqual([ours.resets, ours.answered], [theirs.resets, theirs.answered]))
    return false
  return ours.answered.every((id, at) => {
    const echo = peer.responses.get(id)
    return echo === undefined || echo.startsWith('<html>') || echo === ours.bodies[at]!.body
  })
}

function shown(value: unknown): string {
  return inspect(value, { depth: 4, maxStringLength: 60, breakLength: 200 })
}

function fieldsOf(decoder: HpackDecoder, block: Buffer | undefined): Field[] {
  try {
    return (block && decoder.decode(block, 0, block.length)) ?? []
  } catch {
    return []
  }
}

/** One connection to each server. A peer leaves at its first difference, because its state is another from then on. */
export async function compareWithPeers(random: Random, nghttpdPort?: number): Promise<void> {
  const [server, inChunks] = [new OurServer(), new OurServer()]
  const all: PeerServer[] = [new NodeServer(), ...(nghttpdPort ? [new Nghttpd(nghttpdPort)] : [])]
  const decoder = new HpackDecoder(LIMITS)
  let peers = all
  let highestId = 0
  const connects = new Set<number>()
  try {
    for (const { bytes, block } of randomScript(random)) {
      const first = framesOf(bytes).frames[0]!
      const id = first?.stream & h2.UINT31_MAX
      const state = server.open.has(id)
        ? 'open'
        : id > highestId || id % 2 === 0
          ? 'idle'
          : 'closed'
      const isConnect = connects.has(id)
      if (first?.type === h2.HEADERS) highestId = Math.max(highestId, id)
      const fields = fieldsOf(decoder, block)
      const pairs = fields.map(({ name, value }) => [name, value])
      const ours = server.step([bytes, PING])
      if (ours.heads.some(({ method }) => method === 'CONNECT')) connects.add(id)
      deepEqual(inChunks.step([...chunksOf(random, bytes), PING]), ours, 'the chunks matter')
      const outcomes = await Promise.all(peers.map((peer) => peer.step(bytes)))
      const isAccepted = ours.heads.length + ours.bodies.length > 0 && !refuses(ours)
      if (
        outcomes.length === 2 &&
        outcomes.every(refuses) &&
        isAccepted &&
        !isBadRequest(ours) &&
        !fields.some(isTrimmed)
      ) {
        fail(`both peers refuse a request that is passed on: ${shown(pairs)}`)
      }
      peers = peers.filter((peer, at) => {
        const theirs = outcomes[at]!
        if (agrees(peer, ours, theirs)) return true
        const one = {
          peer: peer.name,
          ours,
          theirs,
          frame: first,
          fields,
          state,
          isConnect,
          open: [...server.open.keys()],
        } as const
        if (Object.values(DIFFERENCES).some((explains) => explains(one))) return false
        return fail(`a peer differs: ${shown({ ...one, fields: pairs })}`)
      })
      if (ours.end !== undefined) break
      // The peers serve what we ignore: new streams after a GOAWAY (§6.8), and the body of a bad request.
      if (server.session.isEnding || isBadRequest(ours)) peers = []
    }
    server.close()
    inChunks.close()
  } finally {
    for (const peer of all) peer.close()
  }
}

/** Frames in disorder have the same outcome in one read and in many. */
export function compareChunkings(random: Random): void {
  const bytes = Buffer.concat([PREFACE, frame(h2.SETTINGS, 0, 0), randomSession(random)])
  const [whole, inChunks] = [[bytes], chunksOf(random, bytes)].map((chunks) => {
    const server = new OurServer()
    const outcome = server.step(chunks)
    server.close()
    return outcome
  })
  deepEqual(inChunks, whole)
}
