import { DatabaseSync } from 'node:sqlite'
import { setTimeout as sleep } from 'node:timers/promises'
import { Database } from '@hocuspocus/extension-database'
import { Server } from '@hocuspocus/server'

const db = new DatabaseSync(process.env.DOCUMENTS_FILE, { timeout: 5_000 })
db.exec('CREATE TABLE IF NOT EXISTS documents (name TEXT PRIMARY KEY, data BLOB)')
const read = db.prepare('SELECT data FROM documents WHERE name = ?')
const write = db.prepare('REPLACE INTO documents VALUES (?, ?)')

export const server = new Server({
  extensions: [
    new Database({
      fetch: async ({ documentName }) => read.get(documentName)?.data ?? null,
      store: async ({ documentName, state }) => {
        // Stands for the way to a remote database or an object store.
        await sleep(Number(process.env.SAVE_MS))
        write.run(documentName, state)
      },
    }),
  ],
})

process.on('SIGTERM', async () => {
  await server.destroy()
  process.exit(0)
})
