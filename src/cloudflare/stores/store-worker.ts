import { Worker } from '../../worker/worker.ts'

/** A worker that only the bindings of the project use. */
export abstract class StoreWorker extends Worker {
  override fetch(): Response {
    return new Response(`${this.className} can only be used through its binding in the project`, {
      status: 404,
    })
  }
}
