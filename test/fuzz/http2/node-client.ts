/** Node's client reads what a random application writes. */
import { deepEqual, equal, ok } from 'node:assert/strict'
import { connect } from 'node:http2'
import { Duplex } from 'node:stream'
import { setImmediate as turn } from 'node:timers/promises'
import { type Random, randomInt } from '../../../src/base/world.ts'
import { times } from '../http2-sessions.ts'
import { pick } from '../pick.ts'
import { Application, assertEmpty } from './application.ts'
import { bodyPart, chunksOf, LIMITS } from './encoder.ts'

/** Turns of the event loop without a byte. Both ends are in memory, so nothing comes after them. */
const SILENT_TURNS_MAX = 1_000

/** One connection. Rejects at the first fault. */
export async function serveNodeClient(random: Random): Promise<void> {
  const app = new Application(random, LIMITS)
  const input: Buffer[] = []
  const socket = new Duplex({
    read() {},
    write(chunk: Buffer, _, done) {
      input.push(Buffer.from(chunk))
      done()
    },
  })
  const settings = {
    headerTableSize: pick(random, [0, 100, 4_096, 65_536]),
    initialWindowSize: pick(random, [5_000, 65_535, 1_000_000]),
    maxHeaderListSize: 1_000_000,
  }
  const client = connect('http://a', { createConnection: () => socket, settings })
  let failure: unknown
  client.on('error', (error) => {
    failure = error
  })
  const requests = times(1 + randomInt(random, 6), (at) => {
    const id = 2 * at + 1
    const upload = bodyPart(id, 0, randomInt(random, pick(random, [1, 100, 150_000])))
    const stream = client.request({ ':method': 'POST' })
    const got = { id, stream, upload, heads: [] as unknown[], body: [] as Buffer[] }
    for (const event of ['headers', 'response', 'trailers']) {
      stream.on(event, (_: unknown, __: unknown, raw: unknown) => got.heads.push(raw))
    }
    stream.on('data', (piece: Buffer) => got.body.push(piece))
    stream.on('error', () => {})
    stream.end(upload)
    return got
  })
  try {
    const lastStep = randomInt(random, 20)
    for (let step = 0, silent = 0; requests.some(({ stream }) => !stream.destroyed); step++) {
      await turn()
      silent = input.length > 0 ? 0 : silent + 1
      ok(silent < SILENT_TURNS_MAX, 'a stream hangs')
      for (const chunk of chunksOf(random, Buffer.concat(input.splice(0)))) {
        app.session.receive(chunk, step)
      }
      if (step < lastStep) times(8, () => app.step())
      else if (step === lastStep) app.finish()
      app.check()
      if (app.output.length > 0) socket.push(Buffer.concat(app.output.splice(0)))
    }
    if (failure) throw failure
    app.finish()
    for (const { id, stream, upload, heads, body } of requests) {
      const served = app.served.get(id)!
      if (served.isReset) continue
      equal(stream.rstCode, 0, 'the client refuses a response')
      const sentHeads = served.heads.map((pairs) => pairs.flat())
      deepEqual(heads, sentHeads)
      let bytes = 0
      for (const piece of body) {
        ok(piece.equals(bodyPart(id + 1, bytes, piece.length)), 'a response has changed')
        bytes += piece.length
      }
      equal(bytes, served.writtenBytes, 'a response is incomplete')
      if (served.trailers) equal(served.readBytes, upload.length, 'an upload is incomplete')
    }
    app.session.close()
    assertEmpty(app.session)
  } finally {
    client.destroy()
    socket.destroy()
  }
}
