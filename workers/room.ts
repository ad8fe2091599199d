import { Worker, type WorkerSocket } from 'aries'

const KEPT = 100
const TEXT_LENGTH_MAX = 4_000

interface Message {
  readonly seq: number
  readonly from: string
  readonly text: string
}

/** The last messages are a ring of entries, so that each turn writes only one small entry. */
interface RoomState {
  seq: number
  [slot: `message${number}`]: Message
}

/**
 * A chat room: each message is numbered and sent to all clients. `GET` returns the last 100
 * messages. The clients stay connected when the room moves, and when its node is killed.
 */
export default class Room extends Worker<RoomState> {
  static readonly sessions: 'durable' | 'passing' = 'durable'

  fetch(request: Request): Response {
    if (request.method !== 'GET') {
      return Response.json(
        { error: 'GET returns the last messages; connect a WebSocket to talk' },
        { status: 405, headers: { allow: 'GET' } },
      )
    }
    return Response.json(this.#messages())
  }

  override webSocketOpen(): void {}

  override webSocketMessage(ws: WorkerSocket, data: string | Uint8Array): void {
    if (typeof data !== 'string' || data.length > TEXT_LENGTH_MAX) {
      ws.close(1008, `a message is text of up to ${TEXT_LENGTH_MAX} characters`)
      return
    }
    const seq = (this.state.get('seq') ?? 0) + 1
    const message: Message = { seq, from: nameOf(ws), text: data }
    this.state.set('seq', seq)
    this.state.set(`message${seq % KEPT}`, message)
    const text = JSON.stringify(message)
    for (const socket of this.webSockets) socket.send(text)
  }

  #messages(): Message[] {
    const last = this.state.get('seq') ?? 0
    const messages: Message[] = []
    for (let seq = Math.max(1, last - KEPT + 1); seq <= last; seq++) {
      const message = this.state.get(`message${seq % KEPT}`)
      if (message) messages.push(message)
    }
    return messages
  }
}

/** The name from the query `?from=…`, or the id of the session. */
function nameOf(ws: WorkerSocket): string {
  const query = ws.url.indexOf('?')
  const given = query < 0 ? null : new URLSearchParams(ws.url.slice(query)).get('from')
  return given?.slice(0, 64) || ws.id
}
