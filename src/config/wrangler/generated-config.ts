/** The configuration of a project that has only a wrangler file. */
import { existsSync } from 'node:fs'
import { basename } from 'node:path'
import { DATA } from './data-folder.ts'
import { WranglerFile } from './file.ts'
import { isWranglerFile } from './names.ts'

/** One front and two nodes on this machine. */
export const GENERATED_MAP = `cluster: dev
epoch: 1
nodes:
  - { id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }
  - { id: n2, host: 127.0.0.1, gossip: 7102, data: 7202, admin: 7302 }
fronts:
  - { id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }
`

/**
 * Returns the generated configuration for a wrangler file, or its generated map. Returns undefined for other files.
 * Each environment has its own data.
 */
export function generatedText(file: string): string | undefined {
  if (file.endsWith(`/${DATA}/cluster.yaml`) && !existsSync(file)) return GENERATED_MAP
  if (!isWranglerFile(file)) return undefined
  return `cloudflare: ${JSON.stringify(`./${basename(file)}`)}
map: ./${DATA}/cluster.yaml
store: 'sqlite:./${DATA}/$\{CLOUDFLARE_ENV:-aries}.db'
listeners:
  - { http: '${listenerOf(file)}' }
`
}

/** Uses the address of `dev` in the wrangler file, which the clients of the project know. */
function listenerOf(wranglerFile: string): string {
  const { ip, port } = devOf(wranglerFile)
  const host = ip === '*' || ip === '0.0.0.0' ? '0.0.0.0' : '127.0.0.1'
  return `${host}:$\{PORT:-${Number.isInteger(port) ? port : 8080}}`
}

function devOf(wranglerFile: string): { readonly ip?: unknown; readonly port?: unknown } {
  try {
    const { dev } = Object(new WranglerFile(wranglerFile).data) as { readonly dev?: unknown }
    return Object(dev) as object
  } catch {
    // `readProject` reports the error.
    return {}
  }
}
