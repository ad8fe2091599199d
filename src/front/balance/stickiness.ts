/** Binds requests to an upstream: by a cookie, a session that the server names, or a key of the request. */
import { createHash, createHmac } from 'node:crypto'
import type { StickyConfig } from '../../config/routes.ts'
import { combineHashes, hashText, rendezvousScore } from '../../placement/rendezvous.ts'
import { NO_TARGET } from '../../placement/request-chooser.ts'
import type { AnswerFields } from '../plan/plan.ts'
import type { RequestHead } from '../plan/request.ts'
import { compileRequestKey, cookiesOf, type RequestKey } from '../plan/request-key.ts'
import { COOKIE_OF_ONE } from '../plan/response-headers.ts'
import type { GroupMember, UpstreamGroup } from './upstream-group.ts'

type ConfigOf<K extends string> = Extract<StickyConfig, { [key in K]: unknown }>

export interface Stickiness {
  /** Returns what binds the request; undefined: nothing. Call it once, before the request is sent. */
  keyOf(head: RequestHead): string | undefined
  /**
   * Returns the slot that `key` leads to. `FULL`: the request must wait for it. `TUNNELS_FULL`: it is at its
   * tunnel limit, and waiting does not help. `NO_TARGET`: the request is not bound. `tunnel`: the request
   * asks for an upgrade.
   */
  choose(
    key: string,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
    tunnel: boolean,
  ): number
  /** Binds the client to `slot` by the response from there. `key`: what bound the request. */
  bind?(answer: AnswerFields, slot: number, key: string | undefined, head: RequestHead): void
}

/** Sessions of the Model Context Protocol. Only the server names them, so a hash never finds the server. */
const MCP_SESSION = 'mcp-session-id'

export function compileStickiness(config: StickyConfig, group: UpstreamGroup): Stickiness {
  if ('cookie' in config) return new CookieStickiness(config, group)
  if ('header' in config) return new SessionStickiness(config, group)
  return config.by.toLowerCase() === `header:${MCP_SESSION}`
    ? new SessionStickiness({ header: MCP_SESSION }, group)
    : new HashStickiness(config, group)
}

/**
 * Characters of a tag that identify an upstream (96 bits). When the upstream has several servers,
 * `SERVER_LENGTH` more characters identify one of them.
 */
const TAG_LENGTH = 16
const SERVER_LENGTH = 8
const TAG = `[\\w-]{${TAG_LENGTH}}(?:\\.[\\w-]{${SERVER_LENGTH}})?`

/** Gives each server a tag that clients bring back. It is the same on all shards and fronts. */
abstract class TagStickiness implements Stickiness {
  readonly #group: UpstreamGroup
  readonly #secret: string | undefined
  #known: readonly GroupMember[] = []
  readonly #members = new Map<string, GroupMember>()
  readonly #tags = new Map<number, string>()

  constructor(group: UpstreamGroup, secret: string | undefined) {
    this.#group = group
    this.#secret = secret
  }

  abstract keyOf(head: RequestHead): string | undefined

  choose(
    tag: string,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
    tunnel: boolean,
  ): number {
    const { chooser } = this.#group
    const member = this.memberOf(tag)
    if (member === undefined || tried?.has(member.slot) === true) return NO_TARGET
    if (!chooser.isHealthy(member.slot) || member.upstream.isDrained(nowMs)) return NO_TARGET
    return chooser.admit(member.slot, nowMs, tunnel)
  }

  protected tagOf(slot: number): string | undefined {
    this.#learn()
    return this.#tags.get(slot)
  }

  /** If the server of the tag is gone, for example after a restart, returns another one of the same upstream. */
  protected memberOf(tag: string): GroupMember | undefined {
    this.#learn()
    return this.#members.get(tag) ?? this.#members.get(tag.slice(0, TAG_LENGTH))
  }

  #learn(): void {
    const { members } = this.#group
    if (members === this.#known) return
    this.#known = members
    this.#members.clear()
    this.#tags.clear()
    for (const [url, servers] of serversByUrl(members)) {
      const ofUrl = digestOf(url, this.#secret).slice(0, TAG_LENGTH)
      this.#members.set(ofUrl, servers[0]!)
      for (const member of servers) {
        const ofServer = digestOf(member.upstream.id, this.#secret).slice(0, SERVER_LENGTH)
        const tag = servers.length === 1 ? ofUrl : `${ofUrl}.${ofServer}`
        this.#members.set(tag, member)
        this.#tags.set(member.slot, tag)
      }
    }
  }
}

const ONE_TAG = new RegExp(`^${TAG}$`)
/** Most tags of other routes in a cookie. */
const OTHERS_MAX = 3

/** Routes to other upstreams may use the same cookie, which then has a tag for each of them. */
class CookieStickiness extends TagStickiness {
  readonly #config: ConfigOf<'cookie'>

  constructor(config: ConfigOf<'cookie'>, group: UpstreamGroup) {
    super(group, config.secret)
    this.#config = config
  }

  keyOf(head: RequestHead): string | undefined {
    return this.#tagsIn(head).find((tag) => this.memberOf(tag) !== undefined)
  }

  #tagsIn(head: RequestHead): readonly string[] {
    return cookiesOf(head, this.#config.cookie).flatMap((value) => value.split('~'))
  }

  bind(answer: AnswerFields, slot: number, key: string | undefined, head: RequestHead): void {
    const { cookie, path, maxAgeS, sameSite, secure, httpOnly } = this.#config
    const tag = this.tagOf(slot)
    if (tag === undefined || key === tag) return
    const others = this.#tagsIn(head).filter((one) => ONE_TAG.test(one) && !this.memberOf(one))
    let line = `${cookie}=${[tag, ...others.slice(0, OTHERS_MAX)].join('~')}; Path=${path}`
    if (maxAgeS !== undefined) line += `; Max-Age=${maxAgeS}`
    if (httpOnly) line += '; HttpOnly'
    if (secure === 'always' || (secure === 'auto' && head.scheme === 'https')) line += '; Secure'
    answer.add('Set-Cookie', `${line}; SameSite=${SAME_SITE[sameSite]}`)
    answer.add(...COOKIE_OF_ONE)
  }
}

const SAME_SITE = { strict: 'Strict', lax: 'Lax', none: 'None' } as const

/** Adds the tag of the server to the session id in its responses, and removes it from the requests. */
class SessionStickiness extends TagStickiness {
  readonly #header: string

  constructor({ header, secret }: ConfigOf<'header'>, group: UpstreamGroup) {
    super(group, secret)
    this.#header = header.toLowerCase()
  }

  keyOf(head: RequestHead): string | undefined {
    const [, session, tag] = TAGGED.exec(head.header(this.#header) ?? '') ?? []
    if (session !== undefined) head.setHeader(this.#header, session)
    return tag
  }

  bind(answer: AnswerFields, slot: number): void {
    const session = answer.get(this.#header)
    const tag = this.tagOf(slot)
    if (!session || tag === undefined) return
    answer.remove(this.#header)
    answer.add(this.#header, `${session}~${tag}`)
  }
}

const TAGGED = new RegExp(`^(.+)~(${TAG})$`)

class HashStickiness implements Stickiness {
  readonly keyOf: RequestKey
  readonly #group: UpstreamGroup
  readonly #loadFactor: number
  #known: readonly GroupMember[] = []
  readonly #hashes = new Map<number, number>()

  constructor(config: ConfigOf<'by'>, group: UpstreamGroup) {
    this.#group = group
    this.keyOf = compileRequestKey(config.by)
    this.#loadFactor = config.loadFactor ?? Number.POSITIVE_INFINITY
  }

  /**
   * Hashes must be equal on all fronts. An upstream with one server is hashed by its URL, whatever address
   * the name resolves to.
   */
  #learn(): void {
    const { members } = this.#group
    if (members === this.#known) return
    this.#known = members
    this.#hashes.clear()
    for (const [url, servers] of serversByUrl(members)) {
      for (const { slot, upstream } of servers) {
        this.#hashes.set(slot, hashText(servers.length === 1 ? url : upstream.id))
      }
    }
  }

  /**
   * Rendezvous hashing: picks the highest score. With a load factor, only among the members below their
   * load bound (Mirrokni, Thorup and Zadimoghaddam 2018).
   */
  choose(
    key: string,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
    tunnel: boolean,
  ): number {
    this.#learn()
    const { chooser } = this.#group
    const counts = tunnel ? chooser.tunnels : chooser.loads.inFlight
    const hash = hashText(key)
    const eligible = this.#group.eligible(tried, nowMs)
    let inFlight = 1
    let weights = 0
    for (const { slot, weight } of eligible) {
      inFlight += counts[slot]!
      weights += weight
    }
    let best = NO_TARGET
    let most = 0
    for (const { slot, weight } of eligible) {
      const bound = Math.ceil((this.#loadFactor * inFlight * weight) / weights)
      if (counts[slot]! >= bound) continue
      const want = rendezvousScore(combineHashes(this.#hashes.get(slot)!, hash), weight)
      if (want <= most) continue
      best = slot
      most = want
    }
    return best >= 0 ? chooser.admit(best, nowMs, tunnel) : best
  }
}

/** An upstream may be in several entries; the result has each of its servers once. */
function serversByUrl(members: readonly GroupMember[]): Map<string, GroupMember[]> {
  const servers = new Map(members.map((member) => [member.slot, member]))
  return Map.groupBy(servers.values(), ({ upstream }) => upstream.address.url)
}

function digestOf(url: string, secret: string | undefined): string {
  const hash = secret === undefined ? createHash('sha256') : createHmac('sha256', secret)
  return hash.update(`aries-target\n${url}`).digest('base64url')
}
