/** A DNS server that knows what a test tells it. */
import { createSocket } from 'node:dgram'
import type { Teardown } from './teardown.ts'

/** An IPv4 address, or an SRV record. */
export type DnsRecord =
  | string
  | {
      readonly priority: number
      readonly weight: number
      readonly port: number
      readonly target: string
    }

/** By name. `*`: every other name. */
export type Zone = Map<string, readonly DnsRecord[]>

const TYPE_A = 1
const TYPE_SRV = 33
const HEAD_BYTES = 12
const NAME_ERROR = 3
const TTL_S = 1

/** Resolves with its address, `127.0.0.1:port` unless `at` is given. */
export async function serveDns(
  t: Teardown,
  zone: Zone,
  at = { host: '127.0.0.1', port: 0 },
): Promise<string> {
  const socket = createSocket('udp4')
  socket.on('message', (query, { port, address }) => {
    socket.send(answerTo(query, zone), port, address)
  })
  await new Promise<void>((done) => socket.bind(at.port, at.host, done))
  t.teardown(() => new Promise<void>((done) => socket.close(done)))
  return `${at.host}:${socket.address().port}`
}

function answerTo(query: Buffer, zone: Zone): Buffer {
  const labels: string[] = []
  let at = HEAD_BYTES
  while (query[at]! > 0) {
    labels.push(query.toString('latin1', at + 1, at + 1 + query[at]!).toLowerCase())
    at += 1 + query[at]!
  }
  const type = query.readUInt16BE(at + 1)
  const question = query.subarray(HEAD_BYTES, at + 5)
  const known = zone.get(labels.join('.')) ?? zone.get('*')
  const found = known?.filter((record) => typeOf(record) === type) ?? []
  const head = Buffer.from(query.subarray(0, HEAD_BYTES))
  // A response, authoritative, with recursion; one question; no other sections.
  head.writeUInt16BE(0x8580 | (known === undefined ? NAME_ERROR : 0), 2)
  head.writeUInt16BE(1, 4)
  head.writeUInt16BE(found.length, 6)
  head.writeUInt32BE(0, 8)
  const records = found.flatMap((record) => {
    const data = dataOf(record)
    const about = Buffer.alloc(HEAD_BYTES)
    // The name of the question.
    about.writeUInt16BE(0xc000 | HEAD_BYTES, 0)
    about.writeUInt16BE(type, 2)
    about.writeUInt16BE(1, 4)
    about.writeUInt32BE(TTL_S, 6)
    about.writeUInt16BE(data.length, 10)
    return [about, data]
  })
  return Buffer.concat([head, question, ...records])
}

function typeOf(record: DnsRecord): number {
  return typeof record === 'string' ? TYPE_A : TYPE_SRV
}

function dataOf(record: DnsRecord): Buffer {
  if (typeof record === 'string') return Buffer.from(record.split('.').map(Number))
  const { priority, weight, port, target } = record
  const numbers = [priority, weight, port].flatMap((number) => [number >> 8, number & 0xff])
  const labels = target.split('.').flatMap((label) => [label.length, ...Buffer.from(label)])
  return Buffer.from([...numbers, ...labels, 0])
}
