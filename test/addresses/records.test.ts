import { once } from 'node:events'
import { type AddressInfo, connect as connectPlain, createServer, type Socket } from 'node:net'
import { buffer } from 'node:stream/consumers'
import { connect, createSecureContext } from 'node:tls'
import t from 'tap'
import { movableHandshake } from '../../src/front/addresses/tls/handshake.ts'
import { RecordStream } from '../../src/front/addresses/tls/record-stream.ts'
import { Direction, RecordLayer, type RecordState } from '../../src/front/addresses/tls/records.ts'
import { takeQueued } from '../../src/net/connection.ts'
import { pair } from '../helpers/tls.ts'
import { Chance } from './clients.ts'

const hex = (text: string): Buffer => Buffer.from(text, 'hex')

/** RFC 8448 §3, after the server's ticket. Both sides send the bytes 0 to 49, and then close_notify. */
const RFC = {
  state: {
    suite: 'TLS_AES_128_GCM_SHA256',
    incoming: {
      secret: hex('9e40646ce79a7f9dc05af8889bce6552875afa0b06df0087f792ebb7c17504a5'),
      sequence: 0,
    },
    outgoing: {
      secret: hex('a11af9f05531f856ad47116b45a950328204b4f44bfb6b3a4b4f1f3fcb631643'),
      sequence: 1,
    },
  } satisfies RecordState,
  data: Buffer.from(Array.from({ length: 50 }, (_, i) => i)),
  client: hex(
    '1703030043a23f7054b62c94d0affafe8228ba55cbefacea42f914aa66bcab3f2b9819a8a5b46b395bd54a9a20441e2b62974e1f5a6292a2977014bd1e3deae63aeebb21694915e4' +
      '1703030013c9872760655666b74d7ff1153efd6db6d0b0e3',
  ),
  server: hex(
    '17030300432e937e11ef4ac740e538ad36005fc4a46932fc3225d05f82aa1b36e30efaf97d90e6dffc602dcb501a59a8fcc49c4bf2e5f0a21c0047c2abf332540dd032e167c2955d' +
      '1703030013b58fd67166ebf599d24720cfbe7efa7a8864a9',
  ),
}

function received(layer: RecordLayer, bytes: Buffer): Buffer {
  const pieces: Buffer[] = []
  layer.receive(bytes, pieces)
  return Buffer.concat(pieces)
}

/** Records of the RFC's client. A content that ends a KeyUpdate is followed by `next`. */
function ofClient(...records: (readonly [type: number, content: string] | 'next')[]): Buffer {
  let keys = new Direction(RFC.state.suite, RFC.state.incoming)
  const out: Buffer[] = []
  for (const record of records) {
    if (record === 'next') keys = keys.next()
    else keys.seal(record[0], hex(record[1]), out)
  }
  return Buffer.concat(out)
}

t.test('writes and reads the records of RFC 8448, wherever the state moves', async (t) => {
  const layer = new RecordLayer(RFC.state)
  t.strictSame(Buffer.concat([layer.send(RFC.data), layer.close()]), RFC.server)
  const wrong = Array.from(RFC.client.keys()).filter((cut) => {
    const first = new RecordLayer(RFC.state)
    const before = received(first, RFC.client.subarray(0, cut))
    const second = new RecordLayer(first.takeState())
    const data = Buffer.concat([before, received(second, RFC.client.subarray(cut))])
    return !data.equals(RFC.data) || !second.hasEnded
  })
  t.strictSame(wrong, [])
})

t.test('only the one who has the state seals', async (t) => {
  const layer = new RecordLayer(RFC.state)
  const next = new RecordLayer(layer.takeState())
  t.throws(() => layer.send(RFC.data), /write after the end/)
  t.throws(() => layer.close(), /write after the end/)
  t.strictSame(next.send(RFC.data), RFC.server.subarray(0, 72))
})

t.test('follows a KeyUpdate, and answers one before its next data', async (t) => {
  const first = new RecordLayer(RFC.state)
  const bytes = ofClient([22, '1800'], [22, '000101'], 'next', [23, ''], [0, 'ab170000'])
  received(first, bytes.subarray(0, 24))
  const second = new RecordLayer(first.takeState())
  t.strictSame(received(second, bytes.subarray(24)), hex('ab'), 'split, empty and padded')
  const answer = new RecordLayer(second.takeState()).send(hex('cd'))
  const keys = new Direction(RFC.state.suite, RFC.state.outgoing)
  t.strictSame(keys.open(answer.subarray(0, 27)), hex('180000010016'))
  t.strictSame(keys.next().open(answer.subarray(27)), hex('cd17'))
})

t.test('takes new keys before the old ones are worn out', async (t) => {
  const outgoing = { ...RFC.state.outgoing, sequence: 2 ** 24 - 1 }
  const layer = new RecordLayer({ ...RFC.state, outgoing })
  const bytes = Buffer.concat([layer.send(hex('01')), layer.send(hex('02'))])
  const client = new RecordLayer({ ...RFC.state, incoming: outgoing })
  t.strictSame(received(client, bytes), hex('0102'))
  t.equal(layer.takeState().outgoing.sequence, 1)
})

t.test('refuses what RFC 8446 forbids, with its alert', async (t) => {
  const damaged = Buffer.from(RFC.client)
  damaged[20]! ^= 1
  const cases: [string, Buffer, string | undefined][] = [
    ['a changed bit', damaged, 'bad_record_mac'],
    ['a replay', Buffer.concat([ofClient([23, '01']), ofClient([23, '01'])]), 'bad_record_mac'],
    ['too short for a tag', hex('170303000100'), 'bad_record_mac'],
    ['a plain record', hex('140303000101'), 'unexpected_message'],
    ['a long record', hex('1703034101'), 'record_overflow'],
    ['long content', ofClient([23, '01'.repeat(16_385)]), 'record_overflow'],
    ['only padding', ofClient([0, '0000']), 'unexpected_message'],
    ['an unknown type', ofClient([24, '01']), 'unexpected_message'],
    ['an empty handshake record', ofClient([22, '']), 'unexpected_message'],
    ['another handshake message', ofClient([22, '0100000100']), 'unexpected_message'],
    ['data inside a KeyUpdate', ofClient([22, '18'], [23, '01']), 'unexpected_message'],
    ['more behind a KeyUpdate', ofClient([22, '180000010018']), 'unexpected_message'],
    ['a KeyUpdate of two bytes', ofClient([22, '180000020000']), 'decode_error'],
    ['an unknown request', ofClient([22, '1800000102']), 'illegal_parameter'],
    ['two alerts in a record', ofClient([21, '01000100']), 'decode_error'],
    ['a fatal alert', ofClient([21, '0250']), undefined],
  ]
  for (const [name, bytes, alert] of cases) {
    const expected = { message: alert ? `TLS: ${alert}` : 'TLS: the client sent alert 80' }
    t.throws(() => received(new RecordLayer(RFC.state), bytes), expected, name)
  }
})

t.test('agrees with OpenSSL on seeded streams, whose state moves at random', async (t) => {
  const context = createSecureContext(pair('shop'))
  const server = createServer({ allowHalfOpen: true, pauseOnConnect: true }).listen(0, '127.0.0.1')
  t.teardown(() => server.close())
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  const [resumed, wrong] = [new Set<boolean>(), [] as number[]]
  let session: Buffer | undefined
  for (let seed = 1; seed <= Number(process.env['ARIES_SEEDS'] ?? 30); seed++) {
    const chance = new Chance(`records ${seed}`)
    const client = connect({
      socket: connectPlain({ port, host: '127.0.0.1', allowHalfOpen: true, noDelay: true }),
      rejectUnauthorized: false,
      ciphers: ['TLS_AES_128_GCM_SHA256', 'TLS_AES_256_GCM_SHA384', 'TLS_CHACHA20_POLY1305_SHA256'][
        seed % 3
      ]!,
      // The server does not know the first, so it asks for another hello.
      ...(seed % 4 === 0 && { ecdhCurve: 'brainpoolP256r1tls13:P-256' }),
      ...(chance.below(2) === 0 && { session }),
    })
    client.on('session', (ticket) => {
      session = ticket
    })
    // The first piece leaves together with Finished.
    const pieces = Array.from({ length: 8 }, () => chance.bytes(chance.size()))
    for (const piece of pieces) client.write(piece)
    client.once('secureConnect', () => resumed.add(client.isSessionReused()))
    const echoed = buffer(client.end())
    const [socket] = (await once(server, 'connection')) as [Socket]
    echo(await movableHandshake(socket.setNoDelay(true), context), chance)
    if (!(await echoed).equals(Buffer.concat(pieces))) wrong.push(seed)
  }
  t.strictSame(wrong, [])
  t.equal(resumed.size, 2, 'with and without a ticket')
})

function echo(stream: RecordStream, chance: Chance): void {
  stream.on('end', () => stream.end())
  stream.on('data', (data: Buffer) => {
    stream.pause().write(data, () => {
      if (chance.below(2) === 0 || stream.writableEnded || stream._parent.readableEnded) {
        stream.resume()
        return
      }
      for (const each of [stream, stream._parent])
        each.removeAllListeners('data').removeAllListeners('end')
      const next = new RecordStream(stream._parent.removeAllListeners('close'), stream.takeState())
      next.unshift(Buffer.concat(takeQueued(stream)))
      echo(next, chance)
    })
  })
}
