import { Worker } from '../../src/worker/index.ts'

/** `POST` stores its body, and `GET` returns it. */
export default class Cart extends Worker<{ items: string }> {
  async fetch(request: Request): Promise<Response> {
    if (request.method !== 'POST') return new Response(this.state.get('items'))
    this.state.set('items', await request.text())
    return new Response('')
  }
}
