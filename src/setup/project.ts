/** What set-up reads in the two files of a project, and what it writes into them. It does no I/O. */
import { matchesGlob } from 'node:path'
import { type Address, isLoopback, parseAddress } from '../base/address.ts'
import { ConfigDocument } from '../config/document.ts'
import { validate } from '../config/issues.ts'
import { mapSchema } from '../config/schema/map.ts'
import type { ClusterMap } from '../config/schema.ts'
import { formatFile, Problems } from '../config/text/problems.ts'
import { YamlText } from './yaml-edits.ts'

export interface ProjectFile {
  readonly file: string
  readonly text: string
}

export interface Project {
  readonly config: ProjectFile
  readonly map: ProjectFile
}

/** The settings as they are written. A push checks them, with the variables of the machine. */
export interface Settings {
  readonly map?: string
  readonly store?: string
  readonly ssh?: string | readonly string[]
  readonly listeners?: readonly WrittenListener[]
  readonly routes?: readonly {
    path?: unknown
    scheme?: string
    redirect?: string
    host?: string | string[]
  }[]
}

interface WrittenListener {
  readonly http?: string
  readonly tcp?: string
  readonly tls?: { readonly acme?: { readonly domains?: readonly string[] } }
}

/** Variables have their defaults, because those of this computer are not those of the machine. */
function documentOf({ file, text }: ProjectFile, problems: Problems): ConfigDocument {
  const withDefaults = text.replaceAll(/\$\{\w+\}/g, 'unset')
  const document = ConfigDocument.parse(file, withDefaults, {}, problems)
  if (document === undefined) throw problems.toError()
  return document
}

export function settingsOf(config: ProjectFile): Settings {
  const problems = new Problems(config.file)
  const document = documentOf(config, problems)
  for (const name of ['listeners', 'routes']) {
    const list = document.setting(name) ?? []
    if (!Array.isArray(list) || !list.every((each) => each instanceof Object))
      document.add([name], 'must be a list of mappings')
  }
  if (problems.count > 0) throw problems.toError()
  return Object(document.data) as Settings
}

export function mapOf(map: ProjectFile): ClusterMap {
  const problems = new Problems(map.file)
  const parsed = validate(mapSchema, documentOf(map, problems))
  if (parsed === undefined) throw problems.toError()
  return parsed
}

export const destinationsOf = ({ ssh = [] }: Settings): string[] => [ssh].flat()

export const destinationText = (destination: string): string =>
  /^[a-z][\w-]*@[\w.-]+$/.test(destination) ? destination : JSON.stringify(destination)

export const domainsOf = ({ listeners }: Settings): string[] =>
  (listeners ?? []).flatMap(({ tls }) => tls?.acme?.domains ?? [])

export const addressOf = ({ http, tcp }: WrittenListener): Address | undefined =>
  parseAddress(String(http ?? tcp))

function isPublic(listener: WrittenListener): boolean {
  const address = addressOf(listener)
  return listener.http !== undefined && address !== undefined && !isLoopback(address.host)
}

export interface Edits {
  /** Set if the files name no machine yet, or the one whose backup is restored. */
  readonly destination: string | undefined
  /** The cluster does not exist yet, so the files may still be those for this computer. */
  readonly isNew: boolean
  readonly domains: readonly string[]
  readonly hasIpv6: boolean
}

/** A second call with the same edits changes nothing. */
export function edited({ config, map }: Project, edits: Edits): Project {
  const yaml = new YamlText(formatFile(config.file), config.text)
  const settings = (): Settings => settingsOf({ ...config, text: yaml.text })
  const everywhere = (port: number): string =>
    edits.hasIpv6 ? `'[::]:${port}'` : `0.0.0.0:${port}`
  const hasDomains = edits.domains.length > 0

  const listeners = settings().listeners ?? []
  const ports = listeners.filter(isPublic).map((each) => addressOf(each)!.port)
  if (hasDomains ? !ports.includes(80) : edits.isNew && ports.length === 0) {
    // Only the listener for development gives way. One with further settings may be meant for the machine itself.
    const [only, ...others] = listeners
    if (only && others.length === 0 && Object.keys(only).join() === 'http' && !isPublic(only))
      yaml.replace(['listeners', 0, 'http'], everywhere(80))
    else yaml.add(['listeners'], `{ http: ${everywhere(80)} }`)
  }
  for (const domain of edits.domains) {
    if (domainsOf(settings()).includes(domain)) continue
    const all = settings().listeners!
    const at = all.findIndex((each) => isPublic(each) && addressOf(each)!.port === 443)
    const acme = `acme: { domains: [${domain}] }`
    if (at < 0) yaml.add(['listeners'], `{ http: ${everywhere(443)}, tls: { ${acme} } }`)
    else if (!all[at]!.tls?.acme) yaml.add(['listeners', at, 'tls'], acme)
    else yaml.add(['listeners', at, 'tls', 'acme', 'domains'], domain)
  }
  // The address of the machine keeps serving HTTP, so that the site can be tried before its domain leads there.
  for (const domain of edits.domains.toReversed()) {
    if (isRedirected(domain, settings())) continue
    const hosts = [domain, ...unusedTwinOf(domain, settings())].join(', ')
    const route = `{ path: /*, scheme: http, host: [${hosts}], redirect: 'https://${domain}/*' }`
    yaml.add(['routes'], route, 'first')
  }
  const { destination } = edits
  if (destination !== undefined) {
    const text = destinationText(destination)
    const { ssh } = settings()
    if (ssh === undefined) yaml.add([], `ssh: ${text}`)
    else yaml.replace(Array.isArray(ssh) ? ['ssh', 0] : ['ssh'], text)
  }
  return { config: { ...config, text: yaml.text }, map: edits.isNew ? forOneMachine(map) : map }
}

/** The name with or without `www.` often leads to the machine, too, and its visitors would get the site without HTTPS. */
function unusedTwinOf(domain: string, settings: Settings): string[] {
  const twin = domain.startsWith('www.') ? domain.slice('www.'.length) : `www.${domain}`
  const hosts = (settings.routes ?? []).flatMap(({ host = [] }) => host)
  const isUsed = [...domainsOf(settings), ...hosts].some((each) => matchesGlob(twin, String(each)))
  return isUsed ? [] : [twin]
}

function isRedirected(domain: string, { routes }: Settings): boolean {
  return (routes ?? []).some(
    ({ path, scheme, redirect, host = domain }) =>
      path === '/*' &&
      scheme === 'http' &&
      redirect !== undefined &&
      [host].flat().includes(domain),
  )
}

/** One front and one node, which uses all cores. */
function forOneMachine(map: ProjectFile): ProjectFile {
  const yaml = new YamlText(formatFile(map.file), map.text)
  const parsed = mapOf(map)
  for (const role of ['nodes', 'fronts'] as const) {
    if (parsed[role].length > 1) yaml.keepFirst([role])
  }
  if (yaml.text !== map.text) yaml.replace(['epoch'], String(parsed.epoch + 1))
  return { ...map, text: yaml.text }
}
