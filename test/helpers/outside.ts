import type { ServerResponse } from 'node:http'
import { serve } from './servers.ts'
import type { Teardown } from './teardown.ts'

/** A slow service that workers wait for. It answers when the test wants. */
export class Outside {
  readonly #waiting = new Map<string, ServerResponse>()
  #port = 0

  static async start(t: Teardown): Promise<Outside> {
    const outside = new Outside()
    const server = await serve(t, ({ url = '/' }, res) => outside.#waiting.set(url.slice(1), res))
    outside.#port = server.port
    return outside
  }

  /** Where to ask for something. */
  at(name: string): string {
    return `${this.#port}/${name}`
  }

  awaits(name: string): boolean {
    return this.#waiting.has(name)
  }

  answer(name: string): void {
    this.#waiting.get(name)!.end()
    this.#waiting.delete(name)
  }
}
