import { connect, createServer } from 'node:net'
import type { Postgres } from './postgres.ts'
import { listen } from './servers.ts'
import type { Teardown } from './teardown.ts'

/** A way to PostgreSQL that a test can cut or silence for one node. */
export async function relayTo(t: Teardown, postgres: Postgres) {
  const { hostname, port } = new URL(postgres.url)
  let isCut = false
  let isSilent = false
  const relay = await listen(
    t,
    createServer((client) => {
      if (isCut) return void client.destroy()
      if (isSilent) return
      const server = connect(Number(port), hostname)
      server.on('error', () => client.destroy())
      client.on('close', () => server.destroy())
      client.pipe(server).pipe(client)
    }),
  )
  return {
    url: postgres.url.replace(`:${port}/`, `:${relay.port}/`),
    cut(): void {
      isCut = true
      for (const socket of relay.sockets) socket.destroy()
    },
    /** Nothing gets through, and no connection closes before the repair. */
    silence(): void {
      isSilent = true
      for (const socket of relay.sockets) socket.unpipe().pause()
    },
    repair(): void {
      if (isSilent) for (const socket of relay.sockets) socket.destroy()
      isCut = isSilent = false
    },
  }
}
