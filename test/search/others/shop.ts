import { Worker, type WorkerSocket } from 'aries'
import { echo, reportOf } from './marks.ts'

/** One worker for all users. */
export default class Shop extends Worker {
  override fetch(request: Request): Promise<Response> {
    return echo('worker', request)
  }

  override webSocketOpen(socket: WorkerSocket, request: Request): void {
    socket.send(reportOf('worker', request))
  }

  override webSocketMessage(socket: WorkerSocket, message: string | Uint8Array): void {
    socket.send(message)
  }
}
