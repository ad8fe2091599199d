import { connect, createServer } from 'node:net'
import type { Postgres } from './postgres.ts'
import { listen } from './servers.ts'
import type { Teardown } from './teardown.ts'

/** A way to PostgreSQL that a test can cut for one node. */
export async function relayTo(t: Teardown, postgres: Postgres) {
  const { hostname, port } = new URL(postgres.url)
  let isCut = false
  const relay = await listen(
    t,
    createServer((client) => {
      if (isCut) return void client.destroy()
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
    repair(): void {
      isCut = false
    },
  }
}
