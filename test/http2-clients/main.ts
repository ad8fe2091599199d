/**
 * `node test/http2-clients/main.ts`: real HTTP/2 clients work in parallel on one connection to a front. Each program gets the URL,
 * the certificate authority and a file to upload, and prints a line for each request.
 */
import { execFile, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import type { IncomingMessage, ServerResponse } from 'node:http'
import {
  createServer as createHttp2Server,
  type Http2ServerRequest,
  type Http2ServerResponse,
} from 'node:http2'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline, type Writable } from 'node:stream'
import { promisify } from 'node:util'
import t from 'tap'
import { startFront } from '../helpers/front.ts'
import { listen, serve } from '../helpers/servers.ts'
import { pairFiles, tlsFile } from '../helpers/tls.ts'

const BODY = Buffer.alloc(2_000_000)
/** Requests of each kind that a program makes. */
const PARALLEL = 4
/** Each has a new connection, because windows grow on young ones. */
const ROUNDS = 3
const PROGRAM_TIMEOUT_MS = 120_000

const OUTCOMES = ['upload 200', `download 200 ${BODY.length}`, 'cancel', 'refuse 401', 'forbid 403']
const WANTED = OUTCOMES.flatMap((line) => Array<string>(PARALLEL).fill(line)).toSorted()

const works = (command: string, ...args: string[]) => spawnSync(command, args).status === 0
const python = ['python3', '/usr/bin/python3'].find((each) => works(each, '-c', 'import httpx, h2'))
const CLIENTS = [
  {
    name: 'Java',
    isThere: works('javac', '-version'),
    packages: 'default-jdk-headless',
    command: ['java', 'Client.java'],
  },
  {
    name: 'Go',
    isThere: works('go', 'version'),
    packages: 'golang-go',
    command: ['go', 'run', 'client.go'],
  },
  {
    name: 'curl',
    isThere: works('curl', '--http2', '--version'),
    packages: 'curl',
    command: ['sh', 'curl.sh'],
    runs: 2,
  },
  {
    name: 'Python',
    isThere: python !== undefined,
    packages: 'python3-httpx python3-h2',
    command: [python!, 'client.py'],
  },
]

function handle(
  request: IncomingMessage | Http2ServerRequest,
  response: ServerResponse | Http2ServerResponse,
): void {
  const out: Writable = response
  const action = request.url!.split(/[/?]/)[2]
  if (action === 'download') out.end(BODY)
  else if (action === 'cancel') {
    response.setHeader('content-length', 2 * BODY.length)
    out.write(BODY)
  } else if (action === 'upload') {
    let bytes = 0
    request.on('data', (piece: Buffer) => (bytes += piece.length))
    request.on('end', () => {
      response.statusCode = bytes === BODY.length ? 200 : 500
      out.end()
    })
  } else {
    response.statusCode = 401
    out.end('authenticate first')
  }
}

t.setTimeout(0)
const upstreams = {
  http1: await serve(t, handle),
  http2: await listen(t, createHttp2Server({ maxSessionMemory: 1_000 }, handle), { scheme: 'h2c' }),
}
const front = await startFront(t, {
  listeners: [{ http: '127.0.0.1:0', tls: { certificates: [pairFiles('shop')] } }],
  routes: Object.entries(upstreams).flatMap(([name, { url }]) => [
    { path: `/${name}/forbid`, respond: { status: 403, body: 'no' } },
    { path: `/${name}/*`, upstreams: [url] },
  ]),
  health: { kind: 'none' },
})
const bodyFile = join(front.dir, 'body')
writeFileSync(bodyFile, BODY)
t.teardown(() => void (t.passing() || console.error(front.log)))
let connections = 0
const counter = await listen(
  t,
  createServer({ noDelay: true }, (socket) => {
    connections++
    pipeline(
      socket,
      connect({ host: '127.0.0.1', port: front.port, noDelay: true }),
      socket,
      () => {},
    )
  }),
)

for (const {
  name,
  isThere,
  packages,
  runs = 1,
  command: [program, ...args],
} of CLIENTS) {
  await t.test(name, { timeout: 0 }, async (t) => {
    if (!isThere) {
      t.fail(`the client of ${name} is missing: apt-get install ${packages}`, { diagnostic: false })
      return
    }
    for (const upstream of Object.keys(upstreams)) {
      for (let round = 1; round <= ROUNDS; round++) {
        connections = 0
        const url = `https://localhost:${counter.port}/${upstream}/`
        const { stdout } = await promisify(execFile)(
          program!,
          [...args, url, tlsFile('ca.pem'), bodyFile],
          {
            cwd: import.meta.dirname,
            timeout: PROGRAM_TIMEOUT_MS,
          },
        )
        const lines = stdout.trim().split('\n').toSorted()
        t.same(
          { lines, connections },
          { lines: WANTED, connections: runs },
          `${upstream} upstream, round ${round}`,
        )
      }
    }
  })
}
