import { Worker, type WorkerSocket } from 'aries'

/** Writes at each event. Responses name the instance, and messages are sent back. */
export default class Plain extends Worker<{ events: number }> {
  readonly #instance = crypto.randomUUID()

  override fetch(): Response {
    this.#write()
    return new Response(this.#instance)
  }

  override webSocketMessage(ws: WorkerSocket, message: string | Uint8Array): void {
    this.#write()
    ws.send(message)
  }

  #write(): void {
    this.state.set('events', (this.state.get('events') ?? 0) + 1)
  }
}
