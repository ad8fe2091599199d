import { pbkdf2Sync } from 'node:crypto'
import { Worker } from 'aries'

const NEVER_SET = new Int32Array(new SharedArrayBuffer(4))

/** `?block=20` holds the thread for 20 ms without computing. `?hash=1000` computes so many hashes. */
export default class Game extends Worker {
  override fetch(request: Request): Response {
    const query = new URL(request.url).searchParams
    if (query.has('block')) Atomics.wait(NEVER_SET, 0, 0, Number(query.get('block')))
    if (query.has('hash')) pbkdf2Sync('', '', Number(query.get('hash')), 32, 'sha256')
    return new Response(`${this.node} ${process.pid}`)
  }

  override webSocketMessage(): void {}
}
