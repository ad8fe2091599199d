/** Pebble: a certificate authority for tests, on loopback. */
import { execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect } from 'node:tls'
import { serveDns } from './dns-server.ts'
import { exitOf } from './exit.ts'
import { leash } from './leash.ts'
import { freePorts } from './ports.ts'
import type { Teardown } from './teardown.ts'
import { tlsFile } from './tls.ts'
import { until } from './until.ts'

/** Signed the certificate of Pebble's own port. */
export const PEBBLE_CA = tlsFile('ca.pem')

/** Why a test that needs Pebble is skipped; false: it runs. */
export const lacksPebble: string | false = isInstalled()
  ? false
  : 'pebble is not installed (apt-get install pebble)'

function isInstalled(): boolean {
  try {
    execFileSync('pebble', ['-h'], { stdio: 'ignore' })
    return true
  } catch (error) {
    return (error as NodeJS.ErrnoException).code !== 'ENOENT'
  }
}

/** By default, it sleeps, rejects good nonces and accepts earlier proofs at random. */
export const WITHOUT_CHANCE = {
  PEBBLE_VA_NOSLEEP: '1',
  PEBBLE_WFE_NONCEREJECT: '0',
  PEBBLE_AUTHZREUSE: '0',
}

/** Where it looks for the answers to its challenges, on loopback. */
interface ValidationPorts {
  readonly http: number
  readonly tls: number
}

/**
 * Resolves with the URL of its directory. Every domain leads to loopback. `externalAccounts`: keys by
 * identifier; it accepts no other accounts.
 */
export async function startPebble(
  t: Teardown,
  ports: ValidationPorts,
  externalAccounts?: Readonly<Record<string, string>>,
): Promise<string> {
  const folder = mkdtempSync(join(tmpdir(), 'aries-pebble-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  const [port, management] = await freePorts(2)
  const config = {
    pebble: {
      listenAddress: `127.0.0.1:${port}`,
      managementListenAddress: `127.0.0.1:${management}`,
      certificate: tlsFile('shop.pem'),
      privateKey: tlsFile('shop.key'),
      httpPort: ports.http,
      tlsPort: ports.tls,
      externalAccountBindingRequired: externalAccounts !== undefined,
      externalAccountMACKeys: externalAccounts,
    },
  }
  const file = join(folder, 'pebble.json')
  writeFileSync(file, JSON.stringify(config))
  const dns = await serveDns(t, new Map([['*', ['127.0.0.1']]]))
  const child = spawn('pebble', ['-config', file, '-dnsserver', dns], {
    env: { PATH: process.env['PATH'], ...WITHOUT_CHANCE },
    stdio: process.env['PEBBLE_LOG'] ? 'inherit' : 'ignore',
  })
  leash(child)
  t.teardown(async () => {
    const gone = exitOf(child)
    child.kill('SIGKILL')
    await gone
  })
  const url = `https://localhost:${port}/dir`
  await until('pebble answers', async () => {
    if (child.exitCode !== null) throw new Error(`pebble ended with ${child.exitCode}`)
    // It speaks TLS only, and says so.
    return (await fetch(`http://127.0.0.1:${port}/dir`)).status === 400
  })
  return url
}

/** What the listener shows a client that asks for `name`. */
export function certificateOf(port: number, name: string) {
  return new Promise<{ name: string; serial: string } | undefined>((resolve) => {
    const options = { host: '127.0.0.1', port, servername: name, rejectUnauthorized: false }
    const socket = connect(options, () => {
      const { subjectaltname, serialNumber } = socket.getPeerCertificate()
      resolve({ name: String(subjectaltname), serial: serialNumber })
      socket.destroy()
    })
    socket.on('error', () => resolve(undefined))
  })
}
