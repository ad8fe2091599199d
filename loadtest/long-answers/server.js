import { createServer } from 'node:http'
import express from 'express'
import { headersOf, partsOf, RELEASE } from './answer.js'

const app = express()
app.all('/application/:key', async (request, response) => {
  const query = new URLSearchParams(request.query)
  if (!query.has('tokens')) return void response.send(`release ${RELEASE}`)
  response.writeHead(200, headersOf(request.method))
  for await (const part of partsOf(query)) response.write(part)
  response.end()
})

export const server = createServer(app)
process.on('SIGTERM', () => server.close(() => process.exit(0)))
