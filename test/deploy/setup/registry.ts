/** The configured npm registry, for a network that has no way out. A Unix socket leads from there to `main.ts`. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer as createHttpServer } from 'node:http'
import { connect, createServer } from 'node:net'
import { join } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { SWITCH_ADDRESS } from './machine.ts'

const PORT = 4873
export const REGISTRY_URL = `http://${SWITCH_ADDRESS}:${PORT}/`
const socketIn = (work: string): string => join(work, 'registry.sock')

/** Outside of the network. */
export async function serveRegistry(work: string): Promise<void> {
  const setting = execFileSync('npm', ['config', 'get', 'registry'], { encoding: 'utf8' })
  const registry = setting.trim().replace(/\/$/, '')
  const server = createHttpServer(async ({ method, url, headers }, response) => {
    try {
      if (method !== 'GET' || !url!.startsWith('/')) throw new Error('only downloads pass')
      const answer = await fetch(registry + url, { headers: { accept: headers.accept ?? '*/*' } })
      response.statusCode = answer.status
      if (url!.endsWith('.tgz')) await pipeline(answer.body!, response)
      else response.end((await answer.text()).replaceAll(`${registry}/`, REGISTRY_URL))
    } catch {
      response.destroy()
    }
  })
  await once(server.listen(socketIn(work)), 'listening')
}

/** Inside the network. */
export async function reachRegistry(work: string): Promise<void> {
  const server = createServer((client) => {
    pipeline(client, connect(socketIn(work)), client).catch(() => {})
  })
  await once(server.listen(PORT, SWITCH_ADDRESS).unref(), 'listening')
}
