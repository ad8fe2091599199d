/** `aries page`: shows the admin page at a loopback port. Only those who know its secret address can read it. */
import { spawn } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { pipeline } from 'node:stream/promises'
import { harmless } from '../admin/text.ts'
import { toAriesError } from '../base/errors.ts'
import { matchesInConstantTime } from '../base/keys.ts'
import { listenOn } from '../base/listen.ts'
import { isOfOtherUser } from '../net/local-user.ts'
import { currentTunnel, wayTo } from '../wire/admin-connector.ts'
import { withClient } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, printJson, remark } from './terminal/output.ts'

const OPENERS: Partial<Record<NodeJS.Platform, string>> = { darwin: 'open', win32: 'explorer' }

interface PageOptions extends ReadOptions {
  readonly port?: number
  readonly open: boolean
}

export async function page(options: PageOptions): Promise<void> {
  const { cluster } = await withClient(options, (client) => client.call('cluster'))
  // Not in a cookie, which browsers send to every port of this computer.
  const secret = randomBytes(16).toString('hex')
  // Other users see the arguments of the browser, so it gets an address that works once.
  const tickets = [randomBytes(16).toString('hex')]
  const server = createServer((request, response) => {
    const [, first, path] = /^\/(\w+)(\/.*)$/.exec(request.url ?? '') ?? []
    response.setHeader('referrer-policy', 'no-referrer')
    if (matchesInConstantTime(tickets, first) && !isOfOtherUser(request.socket)) {
      tickets.pop()
      response.writeHead(303, { location: `/${secret}/` }).end()
    } else if (!matchesInConstantTime([secret], first))
      response.writeHead(403).end('Open the address that `aries page` has printed.\n')
    else if (request.method !== 'GET') response.writeHead(405, { allow: 'GET' }).end()
    else
      pass(path!, request, response, options).catch((error: unknown) => {
        if (response.headersSent) response.destroy()
        else
          response.writeHead(502, { 'content-type': 'text/plain' }).end(toAriesError(error).message)
      })
  })
  await listenOn(server, { host: '127.0.0.1', port: options.port ?? 0 }, 'port of the page')
  const origin = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  const url = `${origin}/${secret}/`
  if (options.json) printJson({ cluster, url })
  else {
    remark(`the page of cluster ${harmless(cluster)} at ${wayTo(options.admin)}, until Ctrl-C:`)
    print(url)
  }
  if (!options.open || !process.stdout.isTTY) return
  const opener = OPENERS[process.platform] ?? 'xdg-open'
  // Without a browser, the user has the printed address.
  spawn(opener, [`${origin}/${tickets[0]}/`], { stdio: 'ignore', detached: true })
    .on('error', () => {})
    .unref()
}

async function pass(
  path: string,
  { headers: { accept = '*/*' } }: IncomingMessage,
  response: ServerResponse,
  options: ReadOptions,
): Promise<void> {
  // The page outlives the member, and the machine, with which it began.
  const admin = (await currentTunnel()?.findMember()) ?? options.admin
  await withClient({ admin }, async (client) => {
    // Under another host than its own, the page has no links to admin ports, which the browser cannot reach.
    const { statusCode, headers, body } = await client.get(path, { accept, host: 'localhost' })
    const { connection: _, 'keep-alive': __, ...passed } = headers
    await pipeline(body, response.writeHead(statusCode, passed))
  })
}
