/** The configuration of a project that has only a wrangler file. */
import { basename } from 'node:path'
import { DATA_FOLDER } from '../../config/project.ts'
import { WranglerFile } from './file.ts'

/** Each environment has its own data. */
export function defaultConfig(file: string): string {
  return `cloudflare: ${JSON.stringify(`./${basename(file)}`)}
map: ./${DATA_FOLDER}/cluster.yaml
store: 'sqlite:./${DATA_FOLDER}/$\{CLOUDFLARE_ENV:-aries}.db'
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
