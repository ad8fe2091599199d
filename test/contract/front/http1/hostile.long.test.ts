/** Connections that break at any byte, from either side, and those that never end. */
import type { Test } from 'tap'
import t from 'tap'
import type { TestFront } from '../../../helpers/front.ts'
import { dial, OK, rawOrigin } from '../../../helpers/raw-socket.ts'
import { frontTo, settled } from '../forwarding.ts'

const BODY = '5;x=y\r\nhello\r\n0\r\nSum: 1\r\n\r\n'
const POST = `POST /x HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nTrailer: Sum\r\n\r\n${BODY}`
const ANSWER = `HTTP/1.1 200 OK\r\nX: y\r\nTransfer-Encoding: chunked\r\n\r\n${BODY}`

/** Nothing is left of anybody, and the next client is served. */
async function isWell(t: Test, front: TestFront): Promise<void> {
  await settled(front)
  t.equal((await front.ask('/')).text, 'ok')
}

/** Every length of a beginning of `text`. */
function lengthsOf(text: string): number[] {
  return Array.from({ length: text.length }, (_, i) => i + 1)
}

for (const how of ['resets', 'ends'] as const) {
  t.test(`a client ${how} after any byte of its request`, async (t) => {
    const origin = await rawOrigin(t, (connection) => {
      const last = connection.text.slice(connection.text.lastIndexOf('HTTP/1.1'))
      const isPost = last.includes('chunked')
      if (last.endsWith(isPost ? 'Sum: 1\r\n\r\n' : '\r\n\r\n')) connection.write(OK)
    })
    const front = await frontTo(origin)
    const clients = await Promise.all(
      lengthsOf(POST).map(async (length) => {
        const client = await dial(t, front.port)
        client.write(POST.slice(0, length))
        return client
      }),
    )
    const whole = () => origin.connections.filter(({ text }) => text.includes('Sum: 1\r\n\r\n'))
    await clients.at(-1)!.answer()
    for (const { socket } of clients) {
      if (how === 'resets') socket.resetAndDestroy()
      else socket.end()
    }
    await Promise.all(clients.map((client) => client.gone()))
    await isWell(t, front)
    t.equal(whole().length, 1, 'the upstream saw the end of no other')
    t.equal(clients.filter(({ text }) => text.includes(' 200 ')).length, 1)
  })

  t.test(`a target ${how} after any byte of its answer`, async (t) => {
    const origin = await rawOrigin(t, ({ text, socket }) => {
      const length = Number(/^GET \/(\d+) /.exec(text)?.[1] ?? 0)
      if (length === 0) {
        socket.write(OK)
        return
      }
      socket.write(ANSWER.slice(0, length), () => {
        if (how === 'resets') socket.resetAndDestroy()
        else socket.end()
      })
    })
    const front = await frontTo(origin)
    await Promise.all(
      lengthsOf(ANSWER).map(async (length) => {
        const client = await dial(t, front.port)
        client.write(`GET /${length} HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n`)
        await client.gone()
        const isWhole = client.text.includes('\r\n0\r\nSum: 1\r\n\r\n')
        // Behind the last chunk only the empty line is missing, if there are no trailers.
        const isEnough = /\r\n0\r\n\r?$/.test(ANSWER.slice(0, length)) && how === 'ends'
        const isError = /^HTTP\/1\.1 502 .*ARIES_E_BAD_GATEWAY/s.test(client.text)
        if (length < ANSWER.length) t.notOk(isWhole, `${length} bytes are not the whole`)
        t.ok(
          isWhole || isError || isEnough || client.reset,
          `${length} bytes: an answer, an error or a cut`,
        )
      }),
    )
    await isWell(t, front)
  })
}

t.test('as many names in Connection as a head has room for take little CPU', async (t) => {
  const front = await frontTo(await rawOrigin(t, OK))
  const spent = async () => (await front.metrics())('process_cpu_user_seconds_total')!
  const before = await spent()
  t.match(await front.ask('/', { headers: { connection: 'a,'.repeat(16_000) } }), { text: 'ok' })
  t.ok((await spent()) - before < 1)
})
