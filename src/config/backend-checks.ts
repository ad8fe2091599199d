/** Validates groups of servers, named or not, and finds the one of a route or listener. */

import { dirname, resolve } from 'node:path'
import { parseUpstream } from '../base/address.ts'
import { suggest } from '../base/suggest.ts'
import { entriesOf } from './backends.ts'
import { Commands } from './commands.ts'
import type { ConfigDocument } from './document.ts'
import { healthKind } from './health-kind.ts'
import { urlsOf, type WeighedEntry } from './routes.ts'
import type { CommandConfig } from './schema/command.ts'
import type { OwnHealth } from './schema/health.ts'
import { backendKeys, backendSchema, commandBackendSchema } from './schema/upstreams.ts'
import type { Backend, Listener, WrittenListener, WrittenRoute } from './schema.ts'
import { upstreamWords } from './text/address-words.ts'
import type { KeyPath } from './text/problems.ts'
import { formatPath } from './text/problems.ts'
import { normalUpstream } from './upstream-names.ts'

type Protocol = 'http' | 'tcp'
type Written = { readonly [K in keyof Backend]?: Backend[K] | undefined }
type TlsFiles = Extract<OwnHealth['tls'], object>

export class Backends {
  readonly #document: ConfigDocument
  /** A backend that does not match the schema has no upstreams here. */
  readonly #named = new Map<string, Backend>()
  readonly #warnings: string[] = []
  readonly #used = new Set<string>()
  readonly #commands: Commands
  /** The background processes, and the commands that routes and listeners use. */
  readonly commands = new Map<string, CommandConfig>()

  constructor(document: ConfigDocument) {
    this.#document = document
    this.#commands = new Commands(document)
    for (const [path, value] of document.section('backends')) {
      const command = commandBackendSchema.safeParse(value).data
      if (command?.count !== undefined && 'copies' in Object(value)) {
        const words =
          'cannot be used with `count`, the number in the whole cluster; remove one of them'
        document.add([...path, 'copies'], words, 'key')
      }
      if (command?.copiesMax !== undefined && command.copies !== 'auto')
        document.add([...path, 'copiesMax'], 'needs `copies: auto`; add that, or remove it', 'key')
      const backend = command
        ? this.#commands.add(path[1], command, path)
        : (backendSchema.safeParse(value).data ?? { upstreams: [] })
      this.#named.set(path[1], {
        ...this.#checked(backend, protocolOf(backend) ?? 'http', path),
        backend: path[1],
      })
    }
    for (const command of this.#commands.addBackground()) this.commands.set(command.name, command)
  }

  /** Read it after all routes and listeners. */
  get warnings(): string[] {
    const unused = [...this.#named]
      .filter(([name]) => !this.#used.has(name))
      .map(([name, { program }]) => {
        const effect = program ? 'its command does not run' : 'its servers are not checked'
        return `backends.${name}: no route or listener uses it, so ${effect}`
      })
    return [...this.#warnings, ...unused]
  }

  /** The backend that the route, listener or rule at `path` has or names, with absolute paths of files. */
  of(owner: Written, protocol: Protocol, path: KeyPath): Backend {
    const { backend: name, upstreams = [] } = owner
    if (name === undefined)
      return this.#checked({ ...settingsOf(owner), upstreams }, protocol, path)
    const add = (message: string): void => this.#document.add([...path, 'backend'], message)
    const backend = this.#named.get(name)
    this.#used.add(name)
    if (upstreams.length > 0) add('cannot be used with `upstreams`; remove one of them')
    if (backend === undefined) {
      const meant = suggest(name, [...this.#named.keys()])
      add(
        `there is no backend ${name}; ${meant ? `did you mean \`${meant}\`?` : 'add it under `backends`'}`,
      )
    } else if ((protocolOf(backend) ?? protocol) !== protocol) {
      add(`${name} has servers of another protocol; name a backend with \`${protocol}://\` URLs`)
    } else if (protocol === 'tcp') this.#checkForTcp(backend, ['backends', name])
    if (protocol === 'tcp' && this.#commands.get(name)?.copies === 'auto')
      add(
        `${name} has \`copies: auto\`, which needs requests of routes; give it a number of copies`,
      )
    return this.#use(backend ?? { upstreams: [] })
  }

  /** The backend of a route that has a command itself. */
  ofCommand(route: Extract<WrittenRoute, { command: unknown }>, path: KeyPath): Backend {
    const { command, env, capacity, behindFirewall, probes } = route
    const written = {
      ...settingsOf(route),
      command,
      env,
      capacity,
      ...(behindFirewall && { behindFirewall }),
      ...(probes === false && { probes }),
    }
    const backend = this.#commands.add(this.#commands.nameAt(path), written, path)
    return this.#use(this.#checked(backend, 'http', path))
  }

  #use(backend: Backend): Backend {
    const { name } = backend.program ?? {}
    if (name !== undefined) this.commands.set(name, this.#commands.get(name)!)
    return backend
  }

  /** The listener at `path` with its backends. */
  addTo(listener: WrittenListener, path: KeyPath): Listener {
    if ('http' in listener || 'worker' in listener) return listener
    const own = this.of(listener, 'tcp', path)
    if (!('sni' in listener)) return { ...listener, ...own }
    const inherited = settingsOf(listener)
    for (const key of listener.backend === undefined ? [] : Object.keys(inherited)) {
      this.#document.add(
        [...path, key],
        'cannot be used with `backend`; set it in that backend',
        'key',
      )
    }
    const sni = listener.sni.map((rule, i) => ({
      ...rule,
      ...((rule.backend ?? listener.backend) === undefined && settingsOf(own)),
      ...this.of(rule, 'tcp', [...path, 'sni', i]),
    }))
    return { ...listener, ...own, sni }
  }

  #checked(backend: Backend, protocol: Protocol, path: KeyPath): Backend {
    const document = this.#document
    if (!backend.program)
      checkUpstreams(document, backend.upstreams, protocol, [...path, 'upstreams'])
    else if (backend.health?.port !== undefined || backend.health?.tls !== undefined)
      document.add([...path, 'health'], 'checks a copy at its own port; remove `port` and `tls`')
    const seen = new Set<string>()
    for (const [url, at] of protocol === 'http'
      ? urlsAt(backend.upstreams, [...path, 'upstreams'])
      : []) {
      const normal = normalUpstream(url)
      if (seen.has(normal)) document.add(at, 'is in the list twice')
      seen.add(normal)
    }
    if (backend.activeStandby && backend.sticky) {
      document.add(
        [...path, 'sticky'],
        'cannot be used with `activeStandby`, which sends all clients to one server; remove one of them',
      )
    }
    const upstreams = backend.upstreams.map((entry, i) => {
      if (isText(entry)) return entry
      const at = [...path, 'upstreams', i]
      const { tls, health } = entry
      if (tls && urlsOf(entry).some((url) => !/^(https|h2):/.test(normalUpstream(url)))) {
        document.add([...at, 'tls'], 'is only allowed for `https://` and `h2://`')
      }
      return {
        ...entry,
        ...(tls && { tls: this.#checkedTls(tls, at) }),
        ...(health && { health: this.#checkedHealth(health, protocol, at, backend.health) }),
      }
    })
    const health = backend.health && this.#checkedHealth(backend.health, protocol, path)
    for (const [i, entry] of entriesOf(backend).entries()) {
      const connectsToMysql =
        entry.health?.port === undefined &&
        entry.health?.kind !== 'none' &&
        entry.urls.some((url) => url.endsWith(':3306'))
      if (backend.closeWhenDown && connectsToMysql) {
        this.#warnings.push(
          `${formatPath(path)}: MySQL blocks an address that keeps connecting without a login, as this check does; give \`health\` the \`port\` of an agent, or raise \`max_connect_errors\``,
        )
      }
      if (entry.health?.tls && entry.urls.some((url) => url.startsWith('unix:'))) {
        document.add(
          [...path, 'upstreams', i],
          'is a Unix socket, which cannot be checked with TLS; give it `health: { tls: false }`',
        )
      }
    }
    return { ...backend, upstreams, ...(health && { health }) }
  }

  /** A check that leaves out one of its settings would send clients to the wrong server. */
  #checkedHealth(
    health: OwnHealth,
    protocol: Protocol,
    path: KeyPath,
    inherited?: OwnHealth,
  ): OwnHealth {
    const at = [...path, 'health']
    const kind = healthKind({ ...inherited, ...health })
    const settings = {
      http: protocol === 'tcp' ? ['path', 'host', 'expect', 'expectBody'] : ['expectBody'],
      tcp: ['send', 'expectText'],
    }
    for (const [ofKind, names] of Object.entries(settings)) {
      for (const name of names.filter((each) => ofKind !== kind && each in health)) {
        this.#document.add(
          [...at, name],
          `is for checks of the kind \`${ofKind}\`, and this one is \`${kind}\`; remove the key, or change the kind of the check`,
        )
      }
    }
    return typeof health.tls === 'object'
      ? { ...health, tls: this.#checkedTls(health.tls, at) }
      : health
  }

  #checkedTls(tls: TlsFiles, path: KeyPath): TlsFiles {
    const { ca, cert, key } = tls
    if ((cert === undefined) !== (key === undefined)) {
      this.#document.add([...path, 'tls'], 'needs both `cert` and `key`, or neither')
    }
    const own = (file: string | undefined) => file && resolve(this.#document.keysFolder, file)
    const authority = ca && resolve(dirname(this.#document.file), ca)
    return { ...tls, ca: authority, cert: own(cert), key: own(key) }
  }

  /** The schema of a listener refuses the same in an unnamed backend. */
  #checkForTcp(backend: Backend, path: KeyPath): void {
    const { sticky, outliers } = backend
    const refuse = (keys: KeyPath, remedy: string): void =>
      this.#document.add(
        [...path, ...keys],
        `is only for HTTP, and a TCP listener uses this backend; ${remedy}`,
      )
    if (sticky && !('by' in sticky && sticky.by === 'address'))
      refuse(['sticky'], 'write `{ by: address }`')
    if (outliers) refuse(['outliers'], 'use `health`')
    for (const [i, entry] of entriesOf(backend).entries()) {
      for (const key of ['inFlightMax', 'tunnelsMax', 'connectionsMax']) {
        if (key in entry) refuse(['upstreams', i, key], 'write `capacity`')
      }
    }
  }
}

/** The keys of a backend that `owner` has, apart from its servers. */
function settingsOf(owner: Written): Omit<Backend, 'upstreams'> {
  return Object.fromEntries(
    Object.entries(owner).filter(([key]) => key in backendKeys && key !== 'upstreams'),
  )
}

/** Undefined if all servers are at Unix sockets, which serve either. */
function protocolOf({ upstreams }: Backend): Protocol | undefined {
  const url = upstreams.flatMap(urlsOf).find((each) => each.includes('://'))
  if (url === undefined) return undefined
  return /^tcp:/i.test(url) ? 'tcp' : 'http'
}

/** Yields each URL of the list of upstreams at `path`, with its position. */
export function* urlsAt(
  entries: readonly WeighedEntry[],
  path: KeyPath,
): Generator<[string, KeyPath]> {
  for (const [index, entry] of entries.entries()) {
    const at: KeyPath = isText(entry) ? [...path, index] : [...path, index, 'url']
    const isList = !isText(entry) && typeof entry.url !== 'string'
    for (const [i, url] of urlsOf(entry).entries()) yield [url, isList ? [...at, i] : at]
  }
}

export function checkUpstreams(
  document: ConfigDocument,
  upstreams: readonly WeighedEntry[],
  scheme: 'http' | 'tcp',
  path: KeyPath,
): void {
  for (const [url, at] of urlsAt(upstreams, path)) {
    if (parseUpstream(url, scheme) === undefined) document.add(at, upstreamWords(url, scheme))
  }
  const isNone = (entry: WeighedEntry): boolean => !isText(entry) && entry.weight === 0
  if (upstreams.length > 0 && upstreams.every(isNone)) {
    document.add(path, 'needs an entry whose weight is not 0')
  }
}

function isText(entry: WeighedEntry): entry is string {
  return typeof entry === 'string'
}
