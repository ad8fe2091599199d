/** The configurations of the search "reload", and their edits. Pure. */
import type { Settings } from '../../helpers/front.ts'
import type { NamedServer } from '../../helpers/named-servers.ts'
import type { Dice } from '../search.ts'

/** Servers are numbers. Those below `SICK` are healthy. */
export const SICK = 4
export const DRAINED = 5
export const SITES = 3

const KINDS = ['cookie', 'hash', 'standby', 'queue', 'tcp-hash', 'tcp-standby'] as const
const ACTS = ['check', 'twin', 'twin', 'sick', 'replace', 'rename', 'limit'] as const

/** A backend with a listener of its own. */
export interface Site {
  readonly kind: (typeof KINDS)[number]
  readonly name: string
  readonly servers: readonly number[]
  readonly check: number
  /** The check of a further backend with the same servers, which has no clients. */
  readonly twin?: number | undefined
  readonly limit?: number
}

export interface Edit {
  readonly site: number
  readonly act: (typeof ACTS)[number]
  readonly value: number
}

export interface Case {
  readonly sites: readonly Site[]
  readonly edits: readonly Edit[]
}

export function draw(dice: Dice): Case {
  return {
    sites: Array.from({ length: SITES }, (_, i) => ({
      kind: dice.pick(KINDS),
      name: `site${i}`,
      servers: [...new Set([dice.below(SICK), dice.below(SICK), dice.below(SICK)]), DRAINED],
      check: Number(dice.chance(0.2)),
    })),
    edits: Array.from({ length: 8 }, () => ({
      site: dice.below(SITES),
      act: dice.pick(ACTS),
      value: dice.below(SICK),
    })),
  }
}

export function edited(site: Site, { act, value }: Edit): Site {
  const { servers, name, twin } = site
  const changes = {
    check: { check: value % 2 },
    twin: { twin: twin === undefined ? value : undefined },
    sick: { servers: servers[0] === SICK ? servers.slice(1) : [SICK, ...servers] },
    replace: { servers: [value, DRAINED] },
    rename: { name: `${name}x` },
    limit: { limit: value },
  }
  return { ...site, ...changes[act] }
}

export function settingsOf(sites: readonly Site[], servers: readonly NamedServer[]): Settings {
  const twins = sites.flatMap((site) =>
    site.twin === undefined ? [] : { ...site, name: `${site.name}-twin`, check: site.twin },
  )
  const all = [...sites, ...twins]
  const isTcp = ({ kind }: Site): boolean => kind.startsWith('tcp')
  const backendOf = (site: Site) => ({
    upstreams: site.servers.map((i) => ({
      url: servers[i]![isTcp(site) ? 'tcpUrl' : 'url'],
      health: { port: servers[i]!.checkPort },
      ...(site.kind === 'queue' && { capacity: 1 }),
    })),
    health: { path: `/${site.check}` },
    panicBelow: 0,
    queue: { timeoutMs: 60_000, max: 1_000 + (site.limit ?? 0) },
    ...(site.kind === 'cookie' && { sticky: { cookie: 'server' } }),
    ...(site.kind.endsWith('hash') && { sticky: { by: isTcp(site) ? 'address' : 'header:user' } }),
    ...(site.kind.endsWith('standby') && { activeStandby: true, closeWhenDown: true }),
  })
  return {
    front: { shards: 2, connectTimeoutMs: 60_000 },
    backends: Object.fromEntries(all.map((site) => [site.name, backendOf(site)])),
    listeners: all.map((site, i) =>
      isTcp(site)
        ? { tcp: '127.0.0.1:0', backend: site.name }
        : { http: '127.0.0.1:0', name: `at${i}` },
    ),
    routes: all.flatMap((site, i) =>
      isTcp(site) ? [] : { listener: `at${i}`, path: '/*', backend: site.name },
    ),
  }
}
