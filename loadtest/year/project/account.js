import { Worker } from 'aries'
import { answer } from './answer.js'

/** Counts how often each write was applied. A GET lists the counts. */
export default class Account extends Worker {
  async fetch(request) {
    if (request.method === 'GET') return Response.json([...this.state.entries()])
    const [write] = (await request.text()).split(' ')
    this.state.set(write, (this.state.get(write) ?? 0) + 1)
    return new Response(answer(write))
  }
}
