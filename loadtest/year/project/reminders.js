import { DurableObject } from 'cloudflare:workers'
import { answer } from './release.js'

/** Stores each reminder, and its alarm reports the reminder to a webhook. A GET lists how often each was stored. */
export class Reminders extends DurableObject {
  constructor(ctx, env) {
    super(ctx, env)
    ctx.storage.sql.exec('CREATE TABLE IF NOT EXISTS writes(id TEXT)')
    ctx.storage.sql.exec('CREATE TABLE IF NOT EXISTS due(id TEXT)')
  }

  async fetch(request) {
    const { storage } = this.ctx
    if (request.method === 'GET') {
      const counts = storage.sql.exec('SELECT id, count(*) FROM writes GROUP BY id')
      return Response.json([...counts.raw()])
    }
    const [id] = (await request.text()).split(' ')
    const response = new Response(answer(id))
    for (const table of ['writes', 'due']) storage.sql.exec(`INSERT INTO ${table} VALUES (?)`, id)
    await storage.setAlarm(Date.now() + this.env.ALARM_MS)
    return response
  }

  async alarm() {
    const { sql } = this.ctx.storage
    for (const { id } of sql.exec('SELECT id FROM due').toArray()) {
      await (await fetch(`${this.env.WEBHOOK}/${id}`, { method: 'POST' })).text()
      sql.exec('DELETE FROM due WHERE id = ?', id)
    }
  }
}

export default {
  fetch(request, env) {
    const key = new URL(request.url).pathname.split('/').at(-1)
    return env.REMINDERS.get(env.REMINDERS.idFromName(key)).fetch(request)
  },
}
