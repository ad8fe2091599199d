/** Binds requests to an upstream: by a cookie, a session that the server names, or a key of the request. */
import { createHash, createHmac } from 'node:crypto'
import { combineHashes, hashText, rendezvousScore } from '../../base/rendezvous.ts'
import { COOKIE_NAME, COOKIE_OF_ONE, type HeaderFields, SAME_SITE } from '../headers.ts'
import { routeOption, type Settings, type Values } from '../option.ts'
import type { RequestHead } from '../request.ts'
import { compileRequestKey, cookiesOf, REQUEST_KEY, type RequestKey } from '../request-key.ts'
import type { Affinity, Step, UpstreamMember, Upstreams } from '../step.ts'

const schema = ({ z, fieldName, quantity }: Values) => {
  const secret = z
    .string()
    .min(16)
    .optional()
    .describe(
      'Hides the upstream in the cookie or session id (HMAC), so that clients cannot test guesses of its URL. All fronts need the same.',
    )

  const kinds = z.union([
    z
      .strictObject({
        cookie: z
          .string()
          .regex(COOKIE_NAME, 'is not a valid cookie name')
          .describe('Name of the cookie that the front sets.'),
        maxAgeS: quantity('s', 1, 34_560_000)
          .optional()
          .describe('`Max-Age` of the cookie in seconds. Absent: until the browser is closed.'),
        path: z
          .string()
          .regex(/^\/[!-:<-~]*$/, 'must begin with / and have no space or ;')
          .default('/')
          .describe('`Path` of the cookie.'),
        sameSite: z
          .enum(['strict', 'lax', 'none'])
          .default('lax')
          .describe('`SameSite` of the cookie.'),
        secure: z
          .enum(['auto', 'always', 'never'])
          .default('auto')
          .describe('`Secure` of the cookie. `auto`: set for clients that use HTTPS.'),
        httpOnly: z
          .boolean()
          .default(true)
          .describe('`HttpOnly` of the cookie: scripts cannot read it.'),
        failback: z
          .boolean()
          .optional()
          .describe(
            'Whether clients leave a backup, also one by `priority` or SRV records, when the preferred servers are healthy again. Absent: they leave.',
          ),
        secret,
      })
      .describe('A cookie keeps a client with its first upstream, while that is healthy.'),
    z
      .strictObject({
        header: fieldName.describe(
          'Response header in which the upstream names a session, for example `mcp-session-id`. The front appends a mark to the id, and removes it from requests.',
        ),
        secret,
      })
      .describe('Requests with a session id go to the upstream that has issued it.'),
    z
      .strictObject({
        by: z
          .string()
          .regex(
            REQUEST_KEY,
            'must be `address`, `path`, `host`, `header:<name>`, `cookie:<name>` or `query:<name>`',
          )
          .describe(
            'Request attribute to hash: `address` of the client, `path`, `host`, `header:<name>`, `cookie:<name>` or `query:<name>`. Requests without it go to the upstream with the lowest cost. `header:mcp-session-id` is the same as `header: mcp-session-id`.',
          ),
        loadFactor: z
          .number()
          .min(1.05)
          .max(100)
          .optional()
          .describe(
            'An upstream with this many times the mean requests in flight, or open WebSockets, is skipped for the next in hash order. Default: none is skipped.',
          ),
      })
      .describe(
        'Requests with the same value go to the same upstream. When one fails, only its requests move (rendezvous hashing).',
      ),
  ])
  return { sticky: kinds.optional().describe('Session affinity. Absent: none.') }
}

export type StickyConfig = NonNullable<Settings<typeof schema>['sticky']>
type ConfigOf<K extends string> = Extract<StickyConfig, { [key in K]: unknown }>

export const sticky = routeOption({
  on: 'backend',
  schema,
  check({ sticky }, problems) {
    if (sticky === undefined) return
    if (problems.has('hedge')) {
      const words =
        'cannot be used with `sticky`: a second upstream would answer clients that are bound to the first; remove one of the two settings'
      problems.add(['hedge'], words)
    }
    if (!('cookie' in sticky)) return
    problems.checkPlainText(['sticky', 'path'], sticky.path)
    if (sticky.sameSite !== 'none' || sticky.secure !== 'never') return
    const words =
      'must not be `never`: browsers reject a cookie with `sameSite: none` that is not secure'
    problems.add(['sticky', 'secure'], words)
  },
  step: ({ sticky }): Step | undefined =>
    sticky && {
      // Without a cookie, the client's next request would go to the first upstream again.
      terms: 'cookie' in sticky ? {} : { retriedStatuses: [] },
      affinity: (upstreams) => compileStickiness(sticky, upstreams),
    },
})

/** Sessions of the Model Context Protocol. Only the server names them, so a hash never finds the server. */
const MCP_SESSION = 'mcp-session-id'

export function compileStickiness(config: StickyConfig, group: Upstreams): Affinity {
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
abstract class TagStickiness implements Affinity {
  protected readonly group: Upstreams
  readonly #secret: string | undefined
  #known: readonly UpstreamMember[] = []
  readonly #members = new Map<string, UpstreamMember>()
  /** By the tags of their other names, which may also belong to another backend. */
  readonly #aliases = new Map<string, UpstreamMember>()
  readonly #tags = new Map<number, string>()

  constructor(group: Upstreams, secret: string | undefined) {
    this.group = group
    this.#secret = secret
  }

  abstract keyOf(head: RequestHead): string | undefined

  choose(
    tag: string,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
    tunnel: boolean,
  ): number | undefined {
    const { chooser } = this.group
    const member = this.memberOf(tag) ?? this.aliasOf(tag)
    if (member === undefined || tried?.has(member.slot) === true) return undefined
    if (!chooser.isHealthy(member.slot) || member.upstream.isDrained(nowMs)) return undefined
    return chooser.admit(member.slot, nowMs, tunnel)
  }

  protected tagOf(slot: number): string | undefined {
    this.#learn()
    return this.#tags.get(slot)
  }

  /** If the server of the tag is gone, for example after a restart, returns another one of the same upstream. */
  protected memberOf(tag: string): UpstreamMember | undefined {
    this.#learn()
    return this.#members.get(tag) ?? this.#members.get(tag.slice(0, TAG_LENGTH))
  }

  protected aliasOf(tag: string): UpstreamMember | undefined {
    return this.#aliases.get(tag) ?? this.#aliases.get(tag.slice(0, TAG_LENGTH))
  }

  #learn(): void {
    const { members } = this.group
    if (members === this.#known) return
    this.#known = members
    this.#members.clear()
    this.#aliases.clear()
    this.#tags.clear()
    for (const servers of serversByUrl(members).values()) {
      for (const [i, name] of [...new Set(servers[0]!.stickyNames)].entries()) {
        const byTag = i === 0 ? this.#members : this.#aliases
        const ofUrl = digestOf(name, this.#secret).slice(0, TAG_LENGTH)
        // The clients of a copy that has gone are balanced again, and do not all go to one other copy.
        if (!isCopy(servers[0]!)) byTag.set(ofUrl, servers[0]!)
        for (const member of servers) {
          const tag = isOnlyServer(servers)
            ? ofUrl
            : `${ofUrl}.${digestOf(idOf(member, name), this.#secret).slice(0, SERVER_LENGTH)}`
          byTag.set(tag, member)
          if (i === 0) this.#tags.set(member.slot, tag)
        }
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

  constructor(config: ConfigOf<'cookie'>, group: Upstreams) {
    super(group, config.secret)
    this.#config = config
  }

  keyOf(head: RequestHead): string | undefined {
    const tags = this.#tagsIn(head)
    return tags.find((tag) => this.memberOf(tag)) ?? tags.find((tag) => this.aliasOf(tag))
  }

  override choose(
    tag: string,
    nowMs: number,
    tried: ReadonlySet<number> | undefined,
    tunnel: boolean,
  ): number | undefined {
    const member = this.memberOf(tag) ?? this.aliasOf(tag)
    // A copy without a share of the requests is a backup only for the time of a deploy.
    const mayLeave = member && (this.#config.failback ?? !isCopy(member))
    if (mayLeave && this.group.isNeedlessBackup(member.slot, tried, nowMs)) return undefined
    return super.choose(tag, nowMs, tried, tunnel)
  }

  #tagsIn(head: RequestHead): readonly string[] {
    return cookiesOf(head, this.#config.cookie).flatMap((value) => value.split('~'))
  }

  bind(answer: HeaderFields, slot: number, key: string | undefined, head: RequestHead): void {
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

/** Adds the tag of the server to the session id in its responses, and removes it from the requests. */
class SessionStickiness extends TagStickiness {
  readonly #header: string

  constructor({ header, secret }: ConfigOf<'header'>, group: Upstreams) {
    super(group, secret)
    this.#header = header.toLowerCase()
  }

  keyOf(head: RequestHead): string | undefined {
    const [, session, tag] = TAGGED.exec(head.header(this.#header) ?? '') ?? []
    if (session !== undefined) head.setHeader(this.#header, session)
    return tag
  }

  bind(answer: HeaderFields, slot: number): void {
    const session = answer.get(this.#header)
    const tag = this.tagOf(slot)
    if (!session || tag === undefined) return
    answer.remove(this.#header)
    answer.add(this.#header, `${session}~${tag}`)
  }
}

const TAGGED = new RegExp(`^(.+)~(${TAG})$`)

class HashStickiness implements Affinity {
  readonly keyOf: RequestKey
  readonly #group: Upstreams
  readonly #loadFactor: number
  #known: readonly UpstreamMember[] = []
  readonly #hashes = new Map<number, number>()

  constructor(config: ConfigOf<'by'>, group: Upstreams) {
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
    for (const servers of serversByUrl(members).values()) {
      for (const member of servers) {
        const name = member.stickyNames[0]!
        this.#hashes.set(member.slot, hashText(isOnlyServer(servers) ? name : idOf(member, name)))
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
  ): number | undefined {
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
    let best: number | undefined
    let most = 0
    for (const { slot, weight } of eligible) {
      const bound = Math.ceil((this.#loadFactor * inFlight * weight) / weights)
      if (counts[slot]! >= bound) continue
      const want = rendezvousScore(combineHashes(this.#hashes.get(slot)!, hash), weight)
      if (want <= most) continue
      best = slot
      most = want
    }
    return best === undefined ? undefined : chooser.admit(best, nowMs, tunnel)
  }
}

/** An upstream may be in several entries; the result has each of its servers once. */
function serversByUrl(members: readonly UpstreamMember[]): Map<string, UpstreamMember[]> {
  const servers = new Map(members.map((member) => [member.slot, member]))
  return Map.groupBy(servers.values(), ({ upstream }) => upstream.address.url)
}

function isCopy({ upstream }: UpstreamMember): boolean {
  return upstream.address.copy !== undefined
}

/** The only copy of a command gets a second copy beside it in each deploy. */
function isOnlyServer(servers: readonly UpstreamMember[]): boolean {
  return servers.length === 1 && !isCopy(servers[0]!)
}

/** The id that the server would have if its upstream had that name. */
function idOf({ upstream }: UpstreamMember, name: string): string {
  const { url, copy } = upstream.address
  return copy ? `${name} ${copy.seat}` : name + upstream.id.slice(url.length)
}

function digestOf(url: string, secret: string | undefined): string {
  const hash = secret === undefined ? createHash('sha256') : createHmac('sha256', secret)
  return hash.update(`aries-target\n${url}`).digest('base64url')
}
