import { DurableObject } from 'cloudflare:workers'
import { respond } from './answer.js'

/** Saves each token, as a chat does. The next token depends on what was saved. */
export class Chat extends DurableObject {
  fetch(request) {
    const id = new URL(request.url).searchParams.get('id')
    return respond(request, async () => {
      const saved = (await this.ctx.storage.get(id)) ?? 0
      await this.ctx.storage.put(id, saved + 1)
      return `${id} ${saved}`
    })
  }
}

export default {
  fetch(request, env) {
    const key = new URL(request.url).pathname.split('/').at(-1)
    return env.CHAT.get(env.CHAT.idFromName(key)).fetch(request)
  },
}
