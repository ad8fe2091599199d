import { once } from 'node:events'
import type { Test } from 'tap'
import { dial, type RawSocket, rawOrigin } from '../../helpers/raw-socket.ts'
import { until } from '../../helpers/until.ts'

/** Much more than sockets and the front may hold between them. */
export const POURED_BYTES = 64 * 1024 * 1024
/** So many looks in a row without progress count as a stop. One that is taken too early can hide a fault, not make one. */
const STILL_LOOKS = 20

/** Writes `POURED_BYTES`, as fast as the stream takes them. */
export class Pour {
  written = 0

  constructor(stream: NodeJS.WritableStream, piece = Buffer.alloc(65_536, 'y')) {
    const more = (): void => {
      while (this.written < POURED_BYTES) {
        this.written += piece.length
        if (!stream.write(piece)) return
      }
    }
    stream.on('drain', more)
    more()
  }

  /** Waits until nothing more is taken, and asserts that most is left. */
  async isHeldBack(t: Test): Promise<void> {
    const looks: number[] = []
    await until(
      'the writer stops',
      () => looks.push(this.written) > 0 && looks.at(-STILL_LOOKS) === this.written,
    )
    t.ok(this.written < POURED_BYTES / 2, `${this.written} bytes are under way`)
  }
}

/** An origin that answers with `head` and pours. `pours`: one for each request so far. */
export async function pouring(t: Test, head: string) {
  const pours: Pour[] = []
  const origin = await rawOrigin(t, (connection) => {
    connection.write(head)
    pours.push(new Pour(connection.socket))
  })
  return { ...origin, pours }
}

/** A client that has the beginning of the answer to `request`, and reads no more. */
export async function stuck(t: Test, port: number, request: string): Promise<RawSocket> {
  const client = await dial(t, port)
  client.keep = false
  client.write(request)
  await once(client.socket, 'data')
  client.socket.pause()
  return client
}
