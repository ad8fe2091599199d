import { Worker } from 'aries'
import { answer } from './answer.js'

/** Sends each line back, with its answer at the end. */
export default class Lines extends Worker {
  fetch() {
    return new Response(null, { status: 404 })
  }

  tcpData(socket, bytes) {
    const answered = (line, key) => `${line} ${answer(key)}`
    socket.write(`${Buffer.from(bytes)}`.replaceAll(/^(\w*).*(?=\n)/gm, answered))
  }
}
