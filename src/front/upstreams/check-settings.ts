/** Which check a server has. Pure. */
import { healthKind } from '../../config/health-kind.ts'
import type { OwnHealth } from '../../config/schema/health.ts'
import type { ConfigFile } from '../../config/schema.ts'
import type { UpstreamAddress } from './addresses.ts'

export type HealthSettings = ConfigFile['health'] &
  Pick<OwnHealth, 'send' | 'expectText' | 'expectBody'>

/** Settings of the route or listener override the general ones, whose request is not meant for raw TCP. */
export function settingsOf(server: UpstreamAddress, general: HealthSettings): HealthSettings {
  const { scheme, health } = server
  const isRaw = scheme === 'tcp' || (health?.send ?? health?.expectText) !== undefined
  const { kind: generalKind, path: _path, host: _host, expect: _expect, ...times } = general
  const isOff = generalKind === 'none' && health === undefined
  const own = { ...(isRaw && !isOff ? times : general), ...health } as HealthSettings
  const kind = healthKind(own)
  const isPossible = kind !== 'grpc' || isHttp2(server) || isRaw || health?.port !== undefined
  return { ...own, kind: isPossible ? kind : 'tcp' }
}

/** Whether the check can find a fault that a client would not find by connecting. */
export function hasDeepCheck(server: UpstreamAddress, general: HealthSettings): boolean {
  const { kind, expectText } = settingsOf(server, general)
  return kind === 'tcp' ? (expectText ?? server.health?.port) !== undefined : kind !== 'none'
}

/** Otherwise a new server may get clients at once, because one that cannot connect goes to the next unharmed. */
export function needsFirstCheck(server: UpstreamAddress, general: HealthSettings): boolean {
  return server.failsOver
    ? settingsOf(server, general).kind !== 'none'
    : hasDeepCheck(server, general)
}

export function isHttp2({ scheme }: UpstreamAddress): boolean {
  return scheme === 'h2' || scheme === 'h2c'
}
