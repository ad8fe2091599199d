/** Reads the backends of a loaded configuration. `backend-checks.ts` validates them. */
import { urlsOf } from './routes.ts'
import type { Backend, Listener, Route } from './schema.ts'

type Entry = Exclude<Backend['upstreams'][number], string>
type TlsFiles = NonNullable<Entry['tls']>

export const UPSTREAMS_MAX = 3_000

export function backendsOf(owner: Route | Listener): Backend[] {
  return [...('upstreams' in owner ? [owner] : []), ...('sni' in owner ? owner.sni : [])]
}

/** The entries of a backend, each with the settings that it inherits. */
export function entriesOf({ upstreams, health, outliers, sendProxyProtocol }: Backend) {
  return upstreams.map((entry) => {
    const own: Partial<Entry> = typeof entry === 'string' ? {} : entry
    return {
      ...own,
      urls: urlsOf(entry),
      outliers,
      health: own.health ? { ...health, ...own.health } : health,
      sendProxyProtocol: own.sendProxyProtocol ?? sendProxyProtocol,
    }
  })
}

/** The name of a server in logs, metrics and commands. */
export function serverName({ serverNames }: Backend, url: string): string {
  return serverNames?.[url] ?? url
}

/** The key of the TLS options that the check of a server has for itself. */
export function checkTlsKey(name: string): string {
  return `check ${name}`
}

/** The TLS options by `serverName` and `checkTlsKey`. */
export function upstreamTlsOf(config: {
  readonly routes: readonly Route[]
  readonly listeners: readonly Listener[]
}): Map<string, TlsFiles> {
  const found = new Map<string, TlsFiles>()
  for (const backend of [...config.routes, ...config.listeners].flatMap(backendsOf)) {
    for (const { urls, tls, health } of entriesOf(backend)) {
      for (const name of urls.map((url) => serverName(backend, url))) {
        if (tls) found.set(name, tls)
        if (typeof health?.tls === 'object') found.set(checkTlsKey(name), health.tls)
      }
    }
  }
  return found
}
