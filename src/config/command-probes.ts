/** How nodes probe the copies of a command. It follows from the routes and listeners that lead there. Pure. */
import { backendsOf } from './backends.ts'
import { healthKind } from './health-kind.ts'
import type { CommandConfig } from './schema/command.ts'
import type { Backend, Config } from './schema.ts'

const PREFIX = /^(\/[\w./-]+?)\/?\*$/

export interface ProbeTerms {
  /** The program is ready as soon as it accepts connections, unless it has a `path`. */
  readonly onlyAccepts: boolean
  /** `readyPath`, or that of the health check. */
  readonly path: string | undefined
  readonly expect: readonly string[]
  /** A start of the paths that the program gets from a route, as `/socket.io`. It may have no handler for other paths. */
  readonly prefix: string | undefined
  /** Undefined: the address of the copy. */
  readonly host: string | undefined
  readonly sendProxy: Backend['sendProxyProtocol']
  /** The longest `responseTimeoutMs` of its routes. Undefined: its silence is not judged. */
  readonly hangMs: number | undefined
}

export function probeTermsOf(
  config: Pick<Config, 'routes' | 'listeners' | 'health' | 'front'>,
  { name, readyPath, probes }: CommandConfig,
): ProbeTerms {
  const leadsThere = ({ program }: Backend): boolean => program?.name === name
  const routes = config.routes.filter((route) => backendsOf(route).some(leadsThere))
  const ofListeners = config.listeners.flatMap(backendsOf).filter(leadsThere)
  const backends = [...routes.flatMap(backendsOf), ...ofListeners]
  const onlyAccepts = probes === false || routes.length === 0
  const own = backends.find(({ health }) => health)?.health
  const health = { ...config.health, ...own }
  const isAsked = healthKind(health) === 'http' && own?.port === undefined && !own?.tls
  const standIn = readyPath === undefined && isAsked && !onlyAccepts ? health : undefined
  const hosts = routes.flatMap(({ host }) => host ?? [])
  const prefixes = routes.flatMap(
    (route) => PREFIX.exec(('rewrite' in route && route.rewrite) || route.path)?.[1] ?? [],
  )
  const timeouts = routes.map(
    (route) =>
      ('limits' in route ? route.limits : undefined)?.responseTimeoutMs ??
      config.front.responseTimeoutMs,
  )
  return {
    onlyAccepts,
    path: readyPath ?? standIn?.path,
    expect: (standIn?.path && standIn.expect) || ['200-399'],
    prefix: prefixes[0],
    host: health.host ?? hosts.find((host) => !host.includes('*')) ?? hosts[0]?.replace('*', 'www'),
    sendProxy: backends[0]?.sendProxyProtocol,
    hangMs: onlyAccepts || ofListeners.length > 0 ? undefined : Math.max(...timeouts),
  }
}
