import { Worker } from 'aries'
import { respond } from './answer.js'

/** Its streams read the state for each token. */
export default class extends Worker {
  fetch(request) {
    const id = new URL(request.url).searchParams.get('id')
    if (id) this.state.set(id, id)
    return respond(request, (n) => `${this.state.get(id)} ${n}`)
  }
}
