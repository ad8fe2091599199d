/** The name of an upstream depends on all backends that use it, so a reload may rename it. Its state has to follow. Pure. */
import { isDeepStrictEqual } from 'node:util'
import { plainHost } from '../../base/address.ts'
import { type CompiledBackend, serverId, type UpstreamAddress } from './addresses.ts'

/** New name → old name. Of several with one old name, the first has the best claim to its requests in flight. */
export type FormerNames = ReadonlyMap<string, string>

export function formerNames(
  before: readonly CompiledBackend[],
  now: readonly CompiledBackend[],
): FormerNames {
  const old = usesIn(before)
  const known = new Set(old.map(({ address }) => address.url))
  const added = usesIn(now).filter(({ address }) => !known.has(address.url))
  if (added.length === 0) return new Map()
  const byEndpoint = Map.groupBy(old, ({ address }) => endpointOf(address))
  const pairs = added.flatMap(({ backendName, address }) =>
    (byEndpoint.get(endpointOf(address)) ?? []).map((other) => ({
      name: address.url,
      former: other.address.url,
      likeness:
        2 * Number(other.backendName === backendName) +
        Number(isDeepStrictEqual(other.address.health, address.health)),
    })),
  )
  const names = new Map<string, string>()
  for (const { name, former, likeness } of pairs.sort((a, b) => b.likeness - a.likeness)) {
    if (likeness > 0 && !names.has(name)) names.set(name, former)
  }
  return names
}

/** The `serverId` before the reload. */
export function formerId(address: UpstreamAddress, names: FormerNames): string {
  const url = names.get(address.url)
  return serverId(url === undefined ? address : { ...address, url })
}

function usesIn(backends: readonly CompiledBackend[]) {
  return backends.flatMap(({ backendName, items }) =>
    items.flatMap(({ upstreams }) => upstreams.map((address) => ({ backendName, address }))),
  )
}

function endpointOf({
  scheme,
  host,
  port,
  socketPath,
  service,
  isCommand,
  url,
}: UpstreamAddress): string {
  if (isCommand) return url
  return `${scheme} ${socketPath ?? service ?? plainHost(host)} ${port}`
}
