import { decode, type Reader, Writer } from './bytes.ts'
import { type LoadRow, readRow, toInteger, writeRow } from './load-row.ts'
import { type Claim, joinedRole, VERSION_MAX } from './member-table.ts'
import {
  type Capacity,
  CLASSES_REPORTED_MAX,
  type ClassLoad,
  type LoadVector,
  type MemberMeta,
  type MemberState,
  type Place,
  type Release,
  SICKNESSES,
} from './types.ts'

/** The newest load of a member, in transit. Packets carry ages, never timestamps. */
export interface LoadNews {
  readonly id: string
  readonly boot: number
  /** Sequence number of the load within the member's boot. */
  readonly seq: number
  readonly ageMs: number
  /** Number of further windows in which it is sent first. */
  readonly urgency: number
  readonly load: LoadVector
}

/** `ping`: respond to the sender. `ask`: ping `target` on behalf of the sender. */
export type Probe =
  | { readonly type: 'ping'; readonly seq: number }
  | { readonly type: 'ask'; readonly seq: number; readonly target: string }

export interface Answer {
  readonly type: 'ack' | 'nack'
  readonly seq: number
}

export interface Sync {
  /**
   * `ask`: requests the claims that differ. `answer`: responds, and asks for the other differences.
   */
  readonly type: 'ask' | 'answer'
  /** `digestOf` of the sender's table. */
  readonly digest: readonly number[]
}

export interface PacketHead {
  /** At most one, so that a datagram never triggers more than one in return. */
  readonly probe?: Probe | undefined
  readonly answer?: Answer | undefined
  readonly sync?: Sync | undefined
}

export interface Packet extends PacketHead {
  readonly claims: readonly Claim[]
  readonly loads: readonly LoadNews[]
  /** Their indexes refer to the sender's map. */
  readonly rows?: readonly LoadRow[]
  /** See `GossipDriver.tell`. */
  readonly notice?: string | undefined
}

const VERSION = 5
/** Version and flags. */
export const HEAD_BYTES_MIN = 2
export const HOST_PORTS_MAX = 64
/** See `portsWithSickness`. */
const LATE_ZEROS = 1 + SICKNESSES.length
/** A sick or late member announces no more, because the zeros need the rest. */
export const SICK_HOST_PORTS_MAX = HOST_PORTS_MAX - 2 * LATE_ZEROS
const ACCUSERS_MAX = 16
const AGE_MS_MAX = 2 ** 32
const URGENCY_MAX = 64
const STATES: readonly MemberState[] = ['alive', 'suspect', 'unreachable', 'left']
/** Flag next to the state: the claim includes the member's address. */
const HAS_PLACE = 128
const FLAG = { ping: 1, ask: 2, ack: 4, nack: 8, syncAsk: 16, syncAnswer: 32 }
const PROBES = FLAG.ping | FLAG.ask
const ANSWERS = FLAG.ack | FLAG.nack
const SYNCS = FLAG.syncAsk | FLAG.syncAnswer
const ITEM = { padding: 0, claim: 1, load: 2, rows: 3, release: 128, notice: 129 }
/** From this type on, an item begins with the number of its further bytes, and members skip types that they do not know. */
const SKIPPABLE_ITEM_MIN = 128
/** Most rows in one section. The count is one byte. */
const ROWS_MAX = 255
const RELEASE = { code: 1, workers: 2, tasks: 4, trialPool: 8, deployed: 16 }

export class PacketWriter {
  readonly #writer: Writer

  constructor(bytesMax: number) {
    this.#writer = new Writer(bytesMax)
  }

  begin(head: PacketHead, bytesMax: number): void {
    const writer = this.#writer
    writer.begin(bytesMax)
    writer.u8(VERSION)
    writer.u8(flags(head))
    if (head.probe) {
      writer.u32(head.probe.seq)
      if (head.probe.type === 'ask') writer.text(head.probe.target)
    }
    if (head.answer) writer.u32(head.answer.seq)
    if (head.sync) {
      writer.u8(head.sync.digest.length)
      for (const sum of head.sync.digest) writer.u32(sum)
    }
  }

  /** Returns false if it does not fit. */
  claim(claim: Claim): boolean {
    return this.#writer.fits(claim, writeClaim)
  }

  /** Returns false if it does not fit. */
  load(news: LoadNews): boolean {
    return this.#writer.fits(news, writeLoad)
  }

  /** Returns false if it does not fit. */
  notice(text: string): boolean {
    return this.#writer.fits(text, writeNotice)
  }

  /** Writes as many rows as fit and returns their number. */
  rows(rows: readonly LoadRow[]): number {
    const writer = this.#writer
    let count = 0
    if (rows.length === 0 || !writer.fits(0, beginRows)) return 0
    const countAt = writer.at - 1
    while (count < rows.length && count < ROWS_MAX && writer.fits(rows[count]!, writeRow)) count++
    writer.setU8(countAt, count)
    return count
  }

  /** Returns the packet, padded to `bytesMin`. */
  finish(bytesMin = 0): Buffer {
    this.#writer.pad(ITEM.padding, bytesMin)
    return this.#writer.bytes()
  }
}

/** Decodes a packet. Returns undefined if any part of it is invalid. */
export function decodePacket(bytes: Buffer): Packet | undefined {
  return decode(bytes, readPacket)
}

function flags(head: PacketHead): number {
  const probe = head.probe ? FLAG[head.probe.type] : 0
  const answer = head.answer ? FLAG[head.answer.type] : 0
  const sync = head.sync?.type === 'ask' ? FLAG.syncAsk : FLAG.syncAnswer
  return probe | answer | (head.sync ? sync : 0)
}

function readPacket(reader: Reader): Packet {
  reader.ensure(reader.u8() === VERSION)
  const bits = reader.atMost(reader.u8(), 63)
  reader.ensure((bits & PROBES) !== PROBES)
  reader.ensure((bits & ANSWERS) !== ANSWERS)
  reader.ensure((bits & SYNCS) !== SYNCS)
  const probe = readProbe(reader, bits)
  const answer = readAnswer(reader, bits)
  const sync = readSync(reader, bits)
  const claims: Claim[] = []
  const loads: LoadNews[] = []
  const rows: LoadRow[] = []
  let notice: string | undefined
  while (reader.left > 0) {
    const item = reader.u8()
    if (item === ITEM.padding) continue
    if (item === ITEM.claim) claims.push(readClaim(reader))
    else if (item === ITEM.load) loads.push(readLoad(reader))
    else if (item === ITEM.notice) notice = reader.utf8(reader.varint())
    else if (item === ITEM.release) addRelease(reader, claims)
    else if (item >= SKIPPABLE_ITEM_MIN) reader.skip(reader.varint())
    else {
      reader.ensure(item === ITEM.rows)
      for (let left = reader.u8(); left > 0; left--) rows.push(readRow(reader))
    }
  }
  return { probe, answer, sync, claims, loads, rows, ...(notice !== undefined && { notice }) }
}

function readProbe(reader: Reader, bits: number): Probe | undefined {
  if ((bits & FLAG.ping) !== 0) return { type: 'ping', seq: reader.u32() }
  if ((bits & FLAG.ask) !== 0) return { type: 'ask', seq: reader.u32(), target: reader.id() }
  return undefined
}

function readAnswer(reader: Reader, bits: number): Answer | undefined {
  if ((bits & ANSWERS) === 0) return undefined
  return { type: (bits & FLAG.ack) !== 0 ? 'ack' : 'nack', seq: reader.u32() }
}

function readSync(reader: Reader, bits: number): Sync | undefined {
  if ((bits & SYNCS) === 0) return undefined
  const parts = reader.u8()
  reader.ensure(parts > 0)
  const digest: number[] = []
  for (let left = parts; left > 0; left--) digest.push(reader.u32())
  return { type: (bits & FLAG.syncAsk) !== 0 ? 'ask' : 'answer', digest }
}

function writeNotice(writer: Writer, text: string): void {
  const bytes = Buffer.from(text)
  writer.u8(ITEM.notice)
  writer.varints(bytes.length)
  for (const byte of bytes) writer.u8(byte)
}

function beginRows(writer: Writer): void {
  writer.u8(ITEM.rows)
  writer.u8(0)
}

function writeClaim(writer: Writer, claim: Claim): void {
  writer.u8(ITEM.claim)
  writer.text(claim.id)
  writer.u8(STATES.indexOf(claim.state) | (claim.place ? HAS_PLACE : 0))
  writer.u48(claim.boot)
  writer.varints(claim.version)
  writeMeta(writer, claim.meta)
  const accusers = Math.min(claim.accusers.length, ACCUSERS_MAX)
  writer.u8(accusers)
  for (let i = 0; i < accusers; i++) writer.text(claim.accusers[i]!)
  if (claim.place) writePlace(writer, claim.place)
  if (claim.meta.release) writeRelease(writer, claim.meta.release)
}

/** An item of its own that belongs to the claim before it, because claims have no room for new fields. */
function writeRelease(writer: Writer, release: Release): void {
  const { config, code, deploying, trialPool, deployed } = release
  writer.u8(ITEM.release)
  writer.u8(5 + (code === undefined ? 0 : 4) + (trialPool ? 3 : 0) + (deployed ? 4 : 0))
  const has = (code === undefined ? 0 : RELEASE.code) | (trialPool ? RELEASE.trialPool : 0)
  writer.u8(has | (deploying ? RELEASE[deploying] : 0) | (deployed ? RELEASE.deployed : 0))
  writer.u32(config)
  if (code !== undefined) writer.u32(code)
  if (deployed) writer.u32(deployed)
  if (!trialPool) return
  writer.u16(trialPool.port)
  writer.u8(trialPool.percent)
}

/** Skips the fields that later releases add at the end. */
function addRelease(reader: Reader, claims: Claim[]): void {
  const end = reader.varint() + reader.at
  const bits = reader.u8()
  const release: Release = {
    config: reader.u32(),
    ...((bits & RELEASE.code) !== 0 && { code: reader.u32() }),
    ...((bits & RELEASE.deployed) !== 0 && { deployed: reader.u32() }),
    ...((bits & RELEASE.workers) !== 0 && { deploying: 'workers' }),
    ...((bits & RELEASE.tasks) !== 0 && { deploying: 'tasks' }),
    ...((bits & RELEASE.trialPool) !== 0 && {
      trialPool: { port: readPort(reader), percent: reader.atMost(reader.u8(), 100) },
    }),
  }
  reader.skip(end - reader.atMost(reader.at, end))
  const claim = claims.pop()
  if (claim) claims.push({ ...claim, meta: { ...claim.meta, release } })
}

function writePlace(writer: Writer, { host, gossipPort, dataPort, adminPort }: Place): void {
  writer.text(host)
  writer.u16(gossipPort)
  writer.u16(dataPort || adminPort)
  writer.u16(adminPort)
}

function readPlace(reader: Reader, id: string): Place {
  const host = reader.address()
  const [gossipPort, data, adminPort] = [readPort(reader), readPort(reader), readPort(reader)]
  return { id, host, gossipPort, adminPort, ...joinedRole(data, adminPort) }
}

function readPort(reader: Reader): number {
  const port = reader.u16()
  reader.ensure(port > 0)
  return port
}

function readClaim(reader: Reader): Claim {
  const id = reader.id()
  const bits = reader.u8()
  const state = STATES[reader.atMost(bits & ~HAS_PLACE, STATES.length - 1)]!
  const boot = reader.u48()
  reader.ensure(boot > 0)
  const version = reader.atMost(reader.varint(), VERSION_MAX)
  const meta = readMeta(reader)
  const accusers: string[] = []
  for (let left = reader.atMost(reader.u8(), ACCUSERS_MAX); left > 0; left--) {
    accusers.push(reader.id())
  }
  const claim = { id, state, boot, version, meta, accusers }
  return (bits & HAS_PLACE) === 0 ? claim : { ...claim, place: readPlace(reader, id) }
}

function writeMeta(writer: Writer, meta: MemberMeta): void {
  const { capacity, store } = meta
  const flags = (meta.cordoned ? 1 : 0) | (meta.draining ? 2 : 0) | (capacity ? 4 : 0)
  writer.u8(flags | (store === undefined ? 0 : 8))
  writer.varints(meta.incarnation)
  writer.u16(meta.poolPort)
  const ports = portsWithSickness(meta)
  writer.u8(ports.length)
  for (const port of ports) writer.u16(port)
  if (store !== undefined) writer.u32(store)
  if (!capacity) return
  const { cpu, memoryBytes, requests, connections } = capacity
  writer.varints(cpu * CPU_SCALE, memoryBytes, requests, connections)
}

function readMeta(reader: Reader): MemberMeta {
  const bits = reader.atMost(reader.u8(), 15)
  const incarnation = reader.varint()
  const poolPort = reader.u16()
  const hostPorts: number[] = []
  for (let left = reader.atMost(reader.u8(), HOST_PORTS_MAX); left > 0; left--) {
    hostPorts.push(reader.u16())
  }
  return {
    incarnation,
    poolPort,
    ...splitSickness(hostPorts),
    cordoned: (bits & 1) !== 0,
    draining: (bits & 2) !== 0,
    ...((bits & 8) !== 0 && { store: reader.u32() }),
    ...((bits & 4) !== 0 && { capacity: readCapacity(reader) }),
  }
}

/**
 * A sickness travels as one to three further zeros at the end of the ports, which have one zero of their own, and lateness
 * as four more. Running members of 0.9.0 speak this form.
 */
function portsWithSickness({ hostPorts, sickness, isLate }: MemberMeta): readonly number[] {
  const length = (sickness ? 1 + SICKNESSES.indexOf(sickness) : 0) + (isLate ? LATE_ZEROS : 0)
  if (length === 0) return hostPorts
  const ports = hostPorts.slice(0, SICK_HOST_PORTS_MAX)
  return [...ports, ...(ports.includes(0) ? [] : [0]), ...Array.from({ length }, () => 0)]
}

function splitSickness(ports: number[]): Pick<MemberMeta, 'hostPorts' | 'sickness' | 'isLate'> {
  const zeros = ports.filter((port) => port === 0).length - 1
  if (zeros < 1) return { hostPorts: ports }
  const sickness = SICKNESSES[(zeros % LATE_ZEROS) - 1]
  return {
    hostPorts: ports[0] === 0 ? [] : ports.slice(0, -zeros),
    ...(sickness && { sickness }),
    ...(zeros >= LATE_ZEROS && { isLate: true }),
  }
}

function readCapacity(reader: Reader): Capacity {
  const capacity = reader.varints('cpu', 'memoryBytes', 'requests', 'connections')
  return { ...capacity, cpu: capacity.cpu / CPU_SCALE }
}

/** CPU is sent in units of 1/10,000 core, lag in tenths of a millisecond. */
const CPU_SCALE = 10_000
/** A worker uses little CPU, so its share is sent in millionths of a core. */
const CLASS_CPU_SCALE = 1_000_000
const LAG_SCALE = 10

function writeLoad(writer: Writer, { id, boot, seq, ageMs, urgency, load }: LoadNews): void {
  writer.u8(ITEM.load)
  writer.text(id)
  writer.u48(boot)
  // Rounded down, so that an age does not grow each time it is forwarded.
  writer.varints(seq, Math.min(Math.floor(ageMs), AGE_MS_MAX))
  writer.u8(Math.min(toInteger(urgency), URGENCY_MAX))
  writer.varints(
    load.cpu * CPU_SCALE,
    load.cpuCapacity * CPU_SCALE,
    load.loop * CPU_SCALE,
    load.memoryBytes,
    load.memoryBytesMax,
    load.requests,
    load.requestsMax,
    load.connections,
    load.connectionsMax,
    load.ioBytesPerSecond,
    load.workers,
  )
  writeClasses(writer, load.classes)
  writer.varints(load.lagMs * LAG_SCALE)
}

function readLoad(reader: Reader): LoadNews {
  const id = reader.id()
  const boot = reader.u48()
  const { seq, ageMs } = reader.varints('seq', 'ageMs')
  reader.ensure(ageMs <= AGE_MS_MAX)
  const urgency = reader.atMost(reader.u8(), URGENCY_MAX)
  const figures = reader.varints(
    'cpu',
    'cpuCapacity',
    'loop',
    'memoryBytes',
    'memoryBytesMax',
    'requests',
    'requestsMax',
    'connections',
    'connectionsMax',
    'ioBytesPerSecond',
    'workers',
  )
  const load: LoadVector = {
    ...figures,
    cpu: figures.cpu / CPU_SCALE,
    cpuCapacity: figures.cpuCapacity / CPU_SCALE,
    loop: figures.loop / CPU_SCALE,
    classes: readClasses(reader),
    lagMs: reader.varint() / LAG_SCALE,
  }
  return { id, boot, seq, ageMs, urgency, load }
}

function writeClasses(writer: Writer, classes: readonly ClassLoad[]): void {
  const count = Math.min(classes.length, CLASSES_REPORTED_MAX)
  writer.u8(count)
  for (let i = 0; i < count; i++) {
    const { name, workers, cpu, stateBytes } = classes[i]!
    writer.text(name)
    writer.varints(workers, cpu * CLASS_CPU_SCALE, stateBytes)
  }
}

function readClasses(reader: Reader): ClassLoad[] {
  const classes: ClassLoad[] = []
  for (let left = reader.atMost(reader.u8(), CLASSES_REPORTED_MAX); left > 0; left--) {
    const name = reader.name()
    const figures = reader.varints('workers', 'cpu', 'stateBytes')
    classes.push({ name, ...figures, cpu: figures.cpu / CLASS_CPU_SCALE })
  }
  return classes
}
