/**
 * The servers that Aries is compared with. They are installed on demand into `loadtest/peers`
 * (ignored by git), so that only comparisons need them. Each runs in its own processes.
 */
import { fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { leash } from '../test/helpers/leash.ts'
import { freePort } from '../test/helpers/ports.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { until } from '../test/helpers/until.ts'
import { installModules, PEERS_FOLDER, requirePeer } from './peer-modules.ts'

export const WORKERD_VERSION = '1.20261211.1'
const VERSIONS = { express: '5.3.0', workerd: WORKERD_VERSION } as const

type PeerModule = keyof typeof VERSIONS

/** A server with a durable state for each key. */
export interface Contender {
  readonly name: string
  /** Starts the server without any earlier state. */
  start(): Promise<Running>
}

export interface Running {
  readonly url: string
  stop(): Promise<void>
}

/** Installs the peers. Returns the available ones, and prints why one is not. */
export function installPeers(wanted: readonly PeerModule[] = ['express', 'workerd']): Contender[] {
  const versions = Object.fromEntries(wanted.map((name) => [name, VERSIONS[name]]))
  return installModules(versions).map((name) => CONTENDERS[name as PeerModule])
}

const workerd: Contender = {
  name: 'workerd',
  async start() {
    const { default: binary } = requirePeer('workerd') as { default: string }
    const port = await freePort()
    const disk = mkdtempSync(join(tmpdir(), 'aries-workerd-'))
    const config = fileURLToPath(new URL('./project/workerd.capnp', import.meta.url))
    const where = [`--socket-addr=http=127.0.0.1:${port}`, `--directory-path=disk=${disk}`]
    const child = spawn(binary, ['serve', '--experimental', ...where, config], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    leash(child)
    const url = `http://127.0.0.1:${port}`
    const stop = async (): Promise<void> => {
      const ended = once(child, 'exit')
      child.kill('SIGKILL')
      await ended
      rmSync(disk, { recursive: true, force: true })
    }
    await until('workerd listens', async () => (await fetch(url)).ok)
    return { url, stop }
  },
}

const express: Contender = {
  name: 'Express + PostgreSQL',
  async start() {
    const postgres = await startPostgres()
    const file = fileURLToPath(new URL('./express-orders.ts', import.meta.url))
    const child = fork(file, [PEERS_FOLDER, postgres.url], {
      execArgv: [],
      env: { ...process.env, NODE_ENV: 'production' },
    })
    const [{ port }] = (await once(child, 'message')) as [{ port: number }]
    const stop = async (): Promise<void> => {
      const ended = once(child, 'exit')
      child.disconnect()
      await ended
      await postgres.stop()
    }
    return { url: `http://127.0.0.1:${port}`, stop }
  },
}

const CONTENDERS: Readonly<Record<PeerModule, Contender>> = { workerd, express }
