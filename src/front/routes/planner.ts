import { AriesError, toAriesError } from '../../base/errors.ts'
import { parseWorkerId, type WorkerId } from '../../base/identity.ts'
import type { Logger } from '../../base/log.ts'
import { METHODS } from '../../base/node-http.ts'
import type { Random } from '../../base/world.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { fillTemplate, type PathParts, REST } from '../../config/text/path-pattern.ts'
import { pathFault } from '../../config/text/path-spelling.ts'
import type { Priority } from '../../config/text/words.ts'
import { RouteHistory } from '../../placement/request-chooser.ts'
import { bareHost } from '../../wire/http1/request-head.ts'
import { CHALLENGE_PATH, type Challenge } from '../acme/challenge.ts'
import type { Place } from '../balance/balanced.ts'
import type { Balancing } from '../balance/balancing.ts'
import { BesidePicker, CalledWorkers } from '../balance/beside.ts'
import { compileStickiness } from '../balance/stickiness.ts'
import { TaskPicker, TaskTargets } from '../balance/task.ts'
import { type BoundGroup, UpstreamPicker } from '../balance/upstreams.ts'
import { type WorkerBalance, WorkerPicker } from '../balance/worker.ts'
import { filesTarget } from '../files/file-server.ts'
import type { Meters, RouteMeter } from '../metrics/meters.ts'
import { countAnswer, type ShardStats } from '../metrics/metrics.ts'
import { joinEdits } from '../plan/head-edits.ts'
import type { HandOn, Plan, Planner, Reply, ReplyEdit } from '../plan/plan.ts'
import { replyError } from '../plan/reply.ts'
import type { BodyLimit, RequestHead } from '../plan/request.ts'
import { ResponseHeaders } from '../plan/response-headers.ts'
import { compileTerms, type ForwardTerms } from '../plan/route-terms.ts'
import type { SessionAnswers, WebSocketClients } from '../sessions/websocket-clients.ts'
import { type AddressCheck, compileAddressCheck } from './access/addresses.ts'
import { AuthShared, compileAuth, showLogin, userHeaders } from './access/auth.ts'
import type { Auth, AuthVerdict } from './access/verdict.ts'
import { ConnectRules, OnlyPicker } from './connect.ts'
import { Cors, preflightMethod } from './cors.ts'
import { ErrorPages } from './error-pages.ts'
import { RouteHedging } from './hedges.ts'
import { RouteMirror } from './mirrors.ts'
import { type PublicUrls, UrlTable } from './public-urls.ts'
import { RateLimits, type RateTable, type RateVerdict } from './rate-limits.ts'
import type { CompiledRoute, Match, RouteOf, RouteTable } from './routes.ts'
import type { Shedder } from './shedder.ts'

interface PlannerDeps {
  readonly log: Logger
  readonly balancing: Balancing
  readonly workers: WorkerBalance
  readonly webSockets: WebSocketClients
  readonly stats: ShardStats
  readonly meters: Meters
  readonly random: Random
  readonly rates: RateTable
  readonly shedder: Shedder
}

/** Methods that pools, hosts and http-proxy can parse. Node's parser rejects all others. */
const KNOWN_METHODS: ReadonlySet<string> = new Set(METHODS)

const COMMON_METHODS = 'GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS'

/**
 * Default statuses after which another upstream is tried. Not used for stickiness without a cookie, because the
 * client's next request would go to the first upstream again.
 */
const RETRIED = [502, 503, 504]

/** The largest request body that the targets of each kind of route accept. */
export type BodyLimits = Readonly<Record<'task' | 'worker', BodyLimit>>

export interface PlannerInit {
  readonly table: RouteTable
  /** Value of `aries-auth`; empty: the header is not sent. */
  readonly token: string
  readonly bodyLimits: BodyLimits
  /** Defaults for settings that a route does not have. */
  readonly front: ConfigFile['front']
  /** Request headers with the subjects of client certificates. */
  readonly subjectHeaders: readonly string[]
}

/** The objects that each request of a route uses, created once per route. */
interface RouteParts {
  readonly meter: RouteMeter
  /** Undefined: the front answers at once, so there is no work to save. */
  readonly priority: Priority | undefined
  readonly bodyLimit: BodyLimit | undefined
  readonly terms: ForwardTerms | undefined
  readonly rates: Pick<RateLimits, 'check'> | undefined
  /** Rate limits by the identity of the user. */
  readonly userRates: RateLimits | undefined
  readonly checkAddress: AddressCheck | undefined
  readonly auth: Auth | undefined
  /** Clients need either an accepted address or a login, not both. */
  readonly isEither: boolean
  readonly cors: Cors | undefined
  readonly headers: ResponseHeaders | undefined
  readonly editReply: ReplyEdit | undefined
  /** Set for a task route. */
  readonly tasks:
    | {
        readonly targets: TaskTargets
        readonly place: Place
        /** Which worker each path calls, to run the task beside it. Only for a project. */
        readonly called: CalledWorkers | undefined
      }
    | undefined
  /** Set for a route to upstreams. */
  readonly upstreams:
    | {
        readonly group: BoundGroup
        readonly mirror: RouteMirror | undefined
        readonly hedging: RouteHedging | undefined
        readonly urls: PublicUrls
      }
    | undefined
  /** Set for a route to files. */
  readonly files: OnlyPicker | undefined
}

interface RoutesInForce {
  readonly table: RouteTable
  readonly parts: ReadonlyMap<CompiledRoute, RouteParts>
  readonly connects: ConnectRules
  /** A route answers preflight requests itself. */
  readonly hasCors: boolean
  /** Request headers that clients may not set. */
  readonly userHeaders: readonly string[]
}

type AnswerHeaders = RateVerdict['headers'] | undefined

/** Plans each request of a shard by the current routes. */
export class RoutePlanner implements Planner {
  readonly #deps: PlannerDeps
  readonly #authShared = new AuthShared()
  #inForce: RoutesInForce
  /** Path → answer to an ACME challenge. Undefined: there are none. */
  #challenges: ReadonlyMap<string, string> | undefined

  constructor(deps: PlannerDeps, init: PlannerInit) {
    this.#deps = deps
    this.#inForce = this.#compile(init)
  }

  /** Requests already planned keep their plan. `Upstreams` must already know the upstreams of `table`. */
  setRoutes(init: PlannerInit): void {
    this.#inForce = this.#compile(init)
  }

  /** Replaces the challenges, which are answered before any route. */
  setChallenges(challenges: readonly Challenge[]): void {
    const answers = challenges.flatMap((each): [string, string][] =>
      each.type === 'http-01' ? [[CHALLENGE_PATH + each.token, each.answer]] : [],
    )
    this.#challenges = answers.length === 0 ? undefined : new Map(answers)
  }

  #compile(init: PlannerInit): RoutesInForce {
    const { table, front } = init
    const urls = new UrlTable(table)
    this.#deps.meters.keepRoutes(new Set(table.routes.map(({ name }) => name)))
    return {
      table,
      parts: new Map(table.routes.map((route) => [route, this.#partsOf(route, init, urls)])),
      connects: new ConnectRules(front.connectTo),
      userHeaders: [
        ...userHeaders(table.routes.map(({ auth }) => auth)),
        ...init.subjectHeaders.map((name) => name.toLowerCase()),
      ],
      hasCors: table.routes.some(({ cors }) => cors !== undefined),
    }
  }

  #partsOf(
    route: CompiledRoute,
    { token, bodyLimits, front }: PlannerInit,
    urls: UrlTable,
  ): RouteParts {
    const { balancing, meters, rates } = this.#deps
    const meter = meters.route(route.name)
    const forwards = route.kind !== 'redirect' && route.kind !== 'respond'
    const { priority = 'normal' } = forwards ? route : {}
    const bodyLimit =
      route.kind === 'task' || route.kind === 'worker' ? bodyLimits[route.kind] : undefined
    const cors = route.cors && new Cors(route.cors)
    const errorPages = route.errorPages && new ErrorPages(this.#deps.log, route.errorPages)
    const headers = route.responseHeaders && new ResponseHeaders(route.responseHeaders)
    return {
      meter,
      priority: forwards ? priority : undefined,
      bodyLimit,
      cors,
      headers,
      auth: route.auth && compileAuth(route.auth, this.#authShared),
      editReply: compileReplyEdit(cors, errorPages, headers),
      terms: forwards
        ? compileTerms(route, front, bodyLimit, {
            editResponse: joinEdits(cors?.edit, errorPages?.vary, headers?.edit),
            replacesError: errorPages?.replaces,
          })
        : undefined,
      checkAddress: compileAddressCheck(route),
      isEither: route.satisfy === 'any',
      rates: limitsOf(rates, route, false),
      userRates: limitsOf(rates, route, true),
      tasks:
        route.kind === 'task'
          ? {
              targets: new TaskTargets(balancing.taskBalance, { ...route, token }),
              place: { queue: balancing.taskQueues[priority], meter, history: new RouteHistory() },
              called: route.isProject ? new CalledWorkers() : undefined,
            }
          : undefined,
      files:
        route.kind === 'files' ? new OnlyPicker(filesTarget(route), this.#deps.stats) : undefined,
      upstreams: route.kind === 'upstreams' ? this.#upstreamParts(route, urls, meter) : undefined,
    }
  }

  #upstreamParts(
    route: RouteOf<'upstreams'>,
    urls: UrlTable,
    meter: RouteMeter,
  ): RouteParts['upstreams'] {
    const { balancing, stats } = this.#deps
    const { priority = 'normal' } = route
    const group = balancing.openGroup(route, { ...route.queue, priority })
    const stickiness = route.sticky && compileStickiness(route.sticky, group)
    const mayChange = route.sticky === undefined || 'cookie' in route.sticky
    const retried = new Set(route.retry?.statuses ?? (mayChange ? RETRIED : []))
    return {
      group: { group, stickiness, retried, meter },
      mirror:
        route.mirror &&
        new RouteMirror({ ...this.#deps, upstreams: balancing.upstreams }, route.mirror),
      hedging: route.hedge && new RouteHedging({ stats, meter }, route.hedge),
      urls: urls.of(route),
    }
  }

  plan(head: RequestHead): Plan {
    const answer = this.#challenges?.get(head.path)
    if (answer !== undefined) {
      const headers = [['Content-Type', 'application/octet-stream']] as const
      return this.#counted({ kind: 'reply', status: 200, headers, body: answer })
    }
    const { table, connects, hasCors, userHeaders: guarded, parts: partsOf } = this.#inForce
    for (const name of guarded) head.setHeader(name, undefined)
    head.guarded = guarded
    const { identity } = head
    if (identity?.fault !== undefined) {
      return this.#reply(new AriesError('ARIES_E_CERTIFICATE_REQUIRED', identity.fault))
    }
    if (identity?.header !== undefined) head.setHeader(...identity.header)
    let match: Match | undefined
    try {
      if (head.method === 'CONNECT') return connects.plan(head)
      const preflight = hasCors ? this.#preflight(head) : undefined
      if (preflight !== undefined) return preflight
      match = table.match(head)
    } catch (thrown) {
      return this.#reply(toAriesError(thrown))
    }
    if (match === undefined) return this.#unmatched(head, table)
    const { route, exact, limiter } = match
    let parts = partsOf.get(route)!
    if (exact !== undefined) parts = withAccess(parts, partsOf.get(exact)!)
    if (limiter !== undefined) parts = withLimits(parts, partsOf.get(limiter)!)
    head.route = route
    if (head.upgrade !== undefined && !mayUpgrade(route, head)) head.upgrade = undefined
    const plan = this.#planFor(head, match, parts)
    return parts.editReply === undefined ? plan : { ...plan, editReply: parts.editReply }
  }

  #planFor(head: RequestHead, match: Match, parts: RouteParts): Plan {
    const { route } = match
    const { meter } = parts
    const foreign = parts.checkAddress?.(head.remoteAddress)
    if (foreign !== undefined && !parts.isEither)
      return this.#reject(head, match, replyError(foreign), meter)
    const refusal = this.#deps.shedder.isLate ? this.#shed(parts) : undefined
    if (refusal !== undefined) return refusal
    const rate = parts.rates?.check(head)
    if (rate?.error !== undefined) return this.#limited(rate.error, meter, rate.headers)
    const fault =
      parts.terms?.checkHead?.(head) ??
      (KNOWN_METHODS.has(head.method) ? undefined : methodFault(route, head.method))
    if (fault !== undefined) return this.#reply(fault, meter)
    const needsLogin = foreign !== undefined || !parts.isEither
    return parts.auth === undefined || !needsLogin
      ? this.#serve(head, match, parts, rate?.headers)
      : this.#authorize(parts.auth, head, match, parts, rate?.headers)
  }

  #authorize(
    auth: Auth,
    head: RequestHead,
    match: Match,
    parts: RouteParts,
    answerHeaders: AnswerHeaders = [],
  ): Plan {
    const { meter, editReply } = parts
    const decide = ({ refusal, answerHeaders: own = [] }: AuthVerdict): Plan => {
      if (refusal !== undefined) return this.#reject(head, match, refusal, meter)
      const rate = parts.userRates?.check(head)
      const headers = [...answerHeaders, ...own, ...(rate?.headers ?? [])]
      if (rate?.error !== undefined) return this.#limited(rate.error, meter, headers)
      return this.#serve(head, match, parts, headers)
    }
    const verdict = auth.check(head)
    if (!(verdict instanceof Promise)) return decide(verdict)
    const ready = verdict.then((known) => () => ({ ...decide(known), editReply }))
    return { kind: 'wait', meter, ready }
  }

  /** Refuses a client that may not use the route. */
  #reject(head: RequestHead, match: Match, refusal: Reply, meter: RouteMeter): Plan {
    countAnswer(this.#deps.stats, 'none', refusal.status)
    const acceptUpgrade =
      match.worker !== undefined ? this.#deps.webSockets.reject(head, refusal) : undefined
    return acceptUpgrade
      ? { kind: 'take', meter, take: acceptUpgrade }
      : { ...refusal, kind: 'reply', meter }
  }

  #serve(
    head: RequestHead,
    { route, taken, worker }: Match,
    parts: RouteParts,
    answerHeaders: AnswerHeaders,
  ): Plan {
    switch (route.kind) {
      case 'task':
        return this.#toPool(head, parts, answerHeaders)
      case 'worker':
        return this.#toWorker(head, worker!, parts, answerHeaders)
      case 'upstreams':
        return this.#toUpstreams(head, route, taken, parts, answerHeaders)
      case 'files':
        return this.#toFiles(head, taken, parts, answerHeaders)
      case 'redirect':
        return this.#redirect(head, route, taken, parts.meter, answerHeaders)
      case 'respond':
        return this.#respond(route, parts.meter, answerHeaders)
    }
  }

  /** Answers a preflight request if the route for the method that it asks about has `cors`. */
  #preflight(head: RequestHead): Plan | undefined {
    const { table, parts } = this.#inForce
    const method = preflightMethod(head)
    if (method === undefined) return undefined
    const route = table.matchAs(head, { method })?.route
    const found = route && parts.get(route)
    const { cors, meter, checkAddress, isEither, editReply, headers } = found ?? {}
    if (cors === undefined) return undefined
    head.route = route
    const foreign = isEither ? undefined : checkAddress?.(head.remoteAddress)
    if (foreign !== undefined) return { ...this.#reply(foreign, meter), editReply }
    const reply = cors.preflight(head, method)
    return this.#counted({ ...(headers?.extend(reply, head) ?? reply), kind: 'reply', meter })
  }

  #unmatched(head: RequestHead, table: RouteTable): Plan {
    if (head.path === '*') {
      // `OPTIONS *` is about the front itself (RFC 9110 §9.3.7).
      const headers = [['Allow', COMMON_METHODS]] as const
      return this.#counted({ kind: 'reply', status: 204, headers, body: '' })
    }
    const requestText = `${head.method} ${shown(head.path)}`
    const methods = table.methodsFor(head).join(', ')
    if (methods === '') {
      return this.#reply(new AriesError('ARIES_E_NO_ROUTE', `no route matches ${requestText}`))
    }
    const message = `no route matches ${requestText}; allowed methods: ${methods}`
    const error = new AriesError('ARIES_E_METHOD_NOT_ALLOWED', message)
    return this.#reply(error, undefined, [['Allow', methods]])
  }

  #toPool(
    head: RequestHead,
    { meter, bodyLimit, terms, tasks, editReply }: RouteParts,
    answerHeaders: AnswerHeaders,
  ): Plan {
    const { balancing, webSockets, workers } = this.#deps
    const isForWebSocket = head.upgrade !== undefined
    const fault = isForWebSocket ? webSockets.fault(head) : undefined
    if (fault !== undefined) return this.#reply(fault, meter)
    const { place, targets, called } = tasks!
    const pools = (): TaskPicker => new TaskPicker(balancing.taskBalance, place, targets, head.path)
    const isParallel = called !== undefined && !isForWebSocket
    return {
      kind: 'forward',
      meter,
      picker: isParallel
        ? new BesidePicker(
            { workers, places: balancing.taskBalance },
            called,
            { path: head.path, task: targets.task },
            pools,
          )
        : pools(),
      bodyLimit,
      terms,
      answerHeaders,
      handOn: isForWebSocket ? this.#handOn(head, { editReply, answerHeaders }) : undefined,
    }
  }

  /** Opens a WebSocket that a task forwards to a worker. */
  #handOn(head: RequestHead, answers: SessionAnswers): HandOn {
    return (to, socket, early) => {
      const worker = parseWorkerId(to.worker)
      this.#deps.webSockets.open(head, worker, { socket, early }, answers, to)
    }
  }

  #toWorker(
    head: RequestHead,
    worker: WorkerId,
    { meter, bodyLimit, terms, editReply }: RouteParts,
    answerHeaders: AnswerHeaders,
  ): Plan {
    if (head.upgrade !== undefined) {
      terms?.request?.(head.fields, head)
      return this.#planSession(head, worker, meter, { editReply, answerHeaders })
    }
    return {
      kind: 'forward',
      meter,
      picker: new WorkerPicker(this.#deps.workers, worker, head),
      bodyLimit,
      terms,
      answerHeaders,
    }
  }

  #toUpstreams(
    head: RequestHead,
    { rewrite, upstreamHost }: RouteOf<'upstreams'>,
    taken: PathParts,
    { meter, terms, upstreams }: RouteParts,
    answerHeaders: AnswerHeaders,
  ): Plan {
    const { group, mirror, hedging, urls } = upstreams!
    const rewritten = rewrite === undefined ? undefined : fillTemplate(rewrite, taken, head.target)
    // `/img*` matches `/img../x`, which `/images/*` would rewrite to `/images/../x`.
    const badPath = rewritten === undefined ? undefined : pathFault(rewritten)
    if (badPath !== undefined) return this.#reply(badPath, meter)
    try {
      urls.editRequest(head)
    } catch (thrown) {
      return this.#reply(toAriesError(thrown), meter)
    }
    if ((head.login ?? head.identity?.header) !== undefined) showLogin(head)
    return {
      kind: 'forward',
      meter,
      picker: new UpstreamPicker(this.#deps.balancing.upstreamBalance, group, head),
      bodyLimit: undefined,
      terms,
      answerHeaders,
      rewritten,
      host: upstreamHost === 'upstream' ? '' : upstreamHost,
      urls,
      mirror: head.upgrade === undefined && mirror?.isWanted === true ? mirror : undefined,
      hedging: hedging !== undefined && isPlainRead(head) ? hedging : undefined,
    }
  }

  #toFiles(
    head: RequestHead,
    taken: PathParts,
    { meter, terms, files }: RouteParts,
    answerHeaders: AnswerHeaders = [],
  ): Plan {
    const { path, target } = head
    const rest = taken[REST] ?? ''
    const name = rest.startsWith('/') || rest.startsWith('\\') ? rest.replace(/^[/\\]+/, '') : rest
    // A slice is cheaper than a concatenation.
    const rewritten = path.endsWith(`/${name}`)
      ? target.slice(path.length - name.length - 1)
      : `/${name}${target.slice(path.length)}`
    // Only these paths can have a segment that leaves the folder.
    const mayLeave = head.spelling !== undefined || name.startsWith('.')
    const badPath = mayLeave ? pathFault(rewritten) : undefined
    if (badPath !== undefined) return this.#reply(badPath, meter)
    if (taken[REST] === '' && !path.endsWith('/')) {
      // `/app` for `/app/*`: the links of the index are relative to `/app/`.
      const location = `./${path.slice(path.lastIndexOf('/') + 1)}/${target.slice(path.length)}`
      const headers = [['Location', location] as const, ...answerHeaders]
      return this.#counted({ kind: 'reply', meter, status: 301, headers, body: '' })
    }
    return { kind: 'forward', meter, picker: files!, terms, answerHeaders, rewritten }
  }

  #redirect(
    head: RequestHead,
    { status, redirect }: RouteOf<'redirect'>,
    taken: PathParts,
    meter: RouteMeter,
    answerHeaders: AnswerHeaders = [],
  ): Plan {
    const location = fillTemplate(redirect, taken, head.target).replace(
      /(?<=^https?:\/\/)\{host\}/,
      () => bareHost(head.publicHost),
    )
    const headers = [['Location', location] as const, ...answerHeaders]
    return this.#counted({ kind: 'reply', meter, status, headers, body: '', isIntended: true })
  }

  #respond(
    { reply: { status, headers: own, body } }: RouteOf<'respond'>,
    meter: RouteMeter,
    answerHeaders: AnswerHeaders,
  ): Plan {
    const headers = answerHeaders === undefined ? own : [...own, ...answerHeaders]
    return this.#counted({ kind: 'reply', meter, status, headers, body, isIntended: true })
  }

  /** Refuses the request before any work is done for it if the event loop lags. */
  #shed({ priority, meter }: RouteParts): Plan | undefined {
    const { shedder, stats } = this.#deps
    if (priority === undefined || !shedder.refuses(priority)) return undefined
    stats.shed += 1
    const message = `the event loop lags by ${Math.round(shedder.lagMs)} ms (front.shedLagMs)`
    return this.#reply(new AriesError('ARIES_E_OVERLOADED', message), meter)
  }

  /** The response to a request above a rate limit. */
  #limited(error: AriesError, meter: RouteMeter, headers: RateVerdict['headers']): Plan {
    this.#deps.stats.rateLimited += 1
    return this.#reply(error, meter, headers)
  }

  #planSession(
    head: RequestHead,
    worker: WorkerId,
    meter: RouteMeter,
    answers: SessionAnswers,
  ): Plan {
    const { webSockets } = this.#deps
    const fault = webSockets.fault(head)
    if (fault !== undefined) return this.#reply(fault, meter, answers.answerHeaders)
    return {
      kind: 'take',
      meter,
      take: (socket, early) => webSockets.open(head, worker, { socket, early }, answers),
    }
  }

  /** `meter`: undefined when no route matches. */
  #reply(error: AriesError, meter?: RouteMeter, headers?: RateVerdict['headers']): Plan {
    return this.#counted({ ...replyError(error, headers), meter })
  }

  #counted(reply: Extract<Plan, { kind: 'reply' }>): Plan {
    countAnswer(this.#deps.stats, 'none', reply.status)
    return reply
  }
}

function compileReplyEdit(
  cors: Cors | undefined,
  errorPages: ErrorPages | undefined,
  headers: ResponseHeaders | undefined,
): ReplyEdit | undefined {
  if ((cors ?? errorPages ?? headers) === undefined) return undefined
  return (reply, head) => {
    const page = errorPages?.edit(reply, head) ?? reply
    const open = cors === undefined ? page : { ...page, headers: cors.extend(page.headers, head) }
    return headers?.extend(open, head) ?? open
  }
}

/** The rate limits that apply before or after the login. Those by a header that the login sets apply after it. */
function limitsOf(
  table: RateTable,
  route: CompiledRoute,
  afterLogin: boolean,
): RateLimits | undefined {
  const byLogin = userHeaders([route.auth]).map((name) => `header:${name}`)
  const limits = route.rateLimits?.filter(
    ({ by }) => byLogin.includes(by.toLowerCase()) === afterLogin,
  )
  return limits?.length ? new RateLimits(table, route.name, limits) : undefined
}

/** Adds the access rules of `other` that the route does not have itself. */
function withAccess(parts: RouteParts, other: RouteParts): RouteParts {
  const { auth = other.auth, checkAddress = other.checkAddress } = parts
  const hasOwn = (parts.auth ?? parts.checkAddress) !== undefined
  if (!other.isEither || !hasOwn) {
    return { ...parts, auth, checkAddress, isEither: hasOwn ? parts.isEither : other.isEither }
  }
  // The address rules of `other` only exempt clients from its login.
  return { ...parts, auth }
}

function withLimits(parts: RouteParts, { rates: more }: RouteParts): RouteParts {
  const { rates } = parts
  if (more === undefined) return parts
  const check = (head: RequestHead): RateVerdict => {
    const first = more.check(head)
    const then = first.error === undefined ? rates?.check(head) : undefined
    if (then === undefined || then.error !== undefined) return then ?? first
    return { headers: [...first.headers, ...then.headers] }
  }
  return { ...parts, rates: { check } }
}

function methodFault(route: CompiledRoute, method: string): AriesError | undefined {
  if (!isReadByNode(route)) return undefined
  return new AriesError('ARIES_E_METHOD_UNKNOWN', `${route.path} does not serve ${method}`)
}

function isReadByNode(route: CompiledRoute): boolean {
  if (route.kind === 'upstreams') return route.forwarder === 'http-proxy'
  return route.kind === 'task' || route.kind === 'worker'
}

/** Tasks, workers and http-proxy take only WebSockets. To them, a request with another offer is an ordinary one. */
function mayUpgrade(route: CompiledRoute, { upgrade, method, hasBody }: RequestHead): boolean {
  if (!isReadByNode(route)) return true
  return upgrade?.toLowerCase() === 'websocket' && method === 'GET' && !hasBody
}

function isPlainRead({ method, upgrade }: RequestHead): boolean {
  return (method === 'GET' || method === 'HEAD') && upgrade === undefined
}

/** Shortens a path for a message. */
function shown(path: string): string {
  return path.length <= 100 ? path : `${path.slice(0, 100)}…`
}
