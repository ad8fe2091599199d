/**
 * The usual way to write the orders: Express, and one PostgreSQL statement per request. `peers.ts`
 * runs it with the folder of the peers and the database.
 */
import type { IncomingMessage, Server, ServerResponse } from 'node:http'
import { createRequire } from 'node:module'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import pg from 'pg'

/**
 * The part of Express's types that is used here. Express is installed on demand, without its types.
 */
interface Express {
  post(
    path: string,
    handle: (
      request: IncomingMessage & { params: { key: string } },
      response: ServerResponse & { json(body: object): void },
    ) => Promise<void>,
  ): void
  listen(port: number, host: string, listening: () => void): Server
}

const CONNECTIONS = 20
const INSERT = {
  name: 'insert',
  text: 'INSERT INTO orders (shop, who, cents) VALUES ($1, $2, $3) RETURNING id',
}

const [folder = '', url = ''] = process.argv.slice(2)
const express = createRequire(join(folder, 'package.json'))('express') as () => Express
const pool = new pg.Pool({ connectionString: url, max: CONNECTIONS })
const app = express()
await pool.query(`
  CREATE TABLE orders (id bigserial PRIMARY KEY, shop text, who text, cents bigint);
  CREATE INDEX by_who ON orders (shop, who)`)
app.post('/orders/:key', async (request, response) => {
  const who = `customer ${Math.floor(Math.random() * 100)}`
  const { rows } = await pool.query({ ...INSERT, values: [request.params.key, who, 500] })
  response.json({ id: Number(rows[0].id) })
})
const server = app.listen(0, '127.0.0.1', () => {
  process.send!({ port: (server.address() as AddressInfo).port })
})
process.on('disconnect', () => process.exit(0))
