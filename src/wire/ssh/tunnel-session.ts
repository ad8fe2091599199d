/**
 * What both ends of a tunnel share. They speak HTTP/2 over the standard streams of `aries tunnel`. `GET /` answers with
 * the admin address of a living member. Each CONNECT carries one HTTP/1 request to an admin port, and its response.
 */
import type { Http2Session } from 'node:http2'
import { Duplex, type Readable, type Writable } from 'node:stream'

/** Of a CONNECT: the time limit for the connection to the member. */
export const TIMEOUT_HEADER = 'aries-connect-ms'
/** Of its response: why that connection has failed, as the code and the message of the error. */
export const FAILURE_HEADER = 'aries-failure'

const WINDOW_BYTES = { min: 131_072, max: 4_194_304 }
const MEASURE_MS = 100

export const SESSION_OPTIONS = {
  settings: { initialWindowSize: WINDOW_BYTES.max },
  maxSessionMemory: 1_024,
  // Every request ends with a reset, which is no attack here.
  streamResetBurst: 2 ** 30,
  streamResetRate: 2 ** 30,
}

/** It never ends or fails, so destroy its session. Node's HTTP/2 crashes if it writes to a wrapped stream that has just ended. */
export function socketOf(input: Readable, output: Writable): Duplex {
  const socket = new Duplex({
    read: () => void input.resume(),
    write: (piece: Buffer, _encoding, done) => void output.write(piece, () => done()),
  })
  input.on('data', (piece: Buffer) => socket.push(piece) || input.pause())
  return socket
}

/**
 * Lets the other end send about as much ahead as arrives in a second. With less, a distant machine would be slow. With
 * more, an upload over a slow line would hold up the small requests beside it until their time is over.
 */
export function fitWindow(session: Http2Session, socket: Duplex): void {
  let windowBytes = WINDOW_BYTES.min
  let arrivedBytes = 0
  socket.on('data', (piece: Buffer) => {
    arrivedBytes += piece.length
  })
  const timer = setInterval(() => {
    const perSecond = (arrivedBytes * 1_000) / MEASURE_MS
    const wanted = Math.min(perSecond, windowBytes + arrivedBytes * 2, WINDOW_BYTES.max)
    arrivedBytes = 0
    if (wanted <= windowBytes || session.destroyed) return
    windowBytes = wanted
    session.setLocalWindowSize(windowBytes)
  }, MEASURE_MS).unref()
  session.once('close', () => clearInterval(timer))
}
