import { Worker } from 'aries'
import { answer } from './answer.js'

export default class Room extends Worker {
  static sessions = 'durable'

  fetch() {
    return new Response(null, { status: 404 })
  }

  webSocketMessage(_from, message) {
    const [key] = message.split(' ')
    for (const socket of this.webSockets) socket.send(`${message} ${answer(key)}`)
  }
}
