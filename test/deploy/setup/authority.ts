/** Pebble under the name of the default certificate authority, so that a project needs no setting for it. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, get } from 'node:https'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { Zone } from '../../helpers/dns-server.ts'
import { exitOf } from '../../helpers/exit.ts'
import { leash } from '../../helpers/leash.ts'
import { WITHOUT_CHANCE } from '../../helpers/pebble.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import { until } from '../../helpers/until.ts'
import { SWITCH_ADDRESS } from './machine.ts'

const NAME = 'acme-v02.api.letsencrypt.org'
const PORT = 14_000
const MANAGEMENT_PORT = 15_000

export interface Authority {
  /** The certificate of its own ports, which servers trust. */
  readonly own: string
  /** Signs what it issues. */
  readonly root: string
}

export async function startAuthority(t: Teardown, work: string, zone: Zone): Promise<Authority> {
  zone.set(NAME, [SWITCH_ADDRESS])
  const request = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout acme.key -out acme.pem -subj /CN=${NAME} -addext subjectAltName=DNS:${NAME}`
  execFileSync('openssl', request.split(' '), { cwd: work, stdio: 'ignore' })
  const pebble = {
    listenAddress: `${SWITCH_ADDRESS}:${PORT}`,
    managementListenAddress: `${SWITCH_ADDRESS}:${MANAGEMENT_PORT}`,
    certificate: 'acme.pem',
    privateKey: 'acme.key',
    httpPort: 80,
    tlsPort: 443,
  }
  writeFileSync(join(work, 'pebble.json'), JSON.stringify({ pebble }))
  const child = spawn('pebble', ['-config', 'pebble.json', '-dnsserver', `${SWITCH_ADDRESS}:53`], {
    cwd: work,
    env: { PATH: process.env['PATH'], ...WITHOUT_CHANCE },
    stdio: process.env['PEBBLE_LOG'] ? ['ignore', 2, 2] : 'ignore',
  })
  leash(child)
  t.teardown(() => child.kill('SIGKILL') && exitOf(child))

  const cert = readFileSync(join(work, 'acme.pem'), 'utf8')
  const ask = async (port: number, path: string): Promise<string> => {
    const headers = { host: `${NAME}:${port}`, 'user-agent': 'test' }
    const asking = get({ host: SWITCH_ADDRESS, port, path, headers, ca: cert, agent: false })
    return text((await once(asking, 'response'))[0])
  }
  let [root, directory] = ['', '']
  await until('Pebble answers', async () => {
    root = await ask(MANAGEMENT_PORT, '/roots/0')
    directory = await ask(PORT, '/dir')
    return true
  })
  // Pebble has its directory at another path. That leads clients to its own port.
  const server = createServer({ cert, key: readFileSync(join(work, 'acme.key')) }, (_, response) =>
    response
      .setHeaders(new Headers({ 'content-type': 'application/json', connection: 'close' }))
      .end(directory),
  )
  await once(server.listen(443, SWITCH_ADDRESS), 'listening')
  t.teardown(() => server[Symbol.asyncDispose]())
  return { own: cert, root }
}
