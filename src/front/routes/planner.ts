import { rowsOfRoutes } from '../../admin/traffic-info.ts'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { formatWorkerId, parseWorkerId, type WorkerId } from '../../base/identity.ts'
import { limitError } from '../../base/limits.ts'
import { MEMORY_FOR, memoryShort } from '../../base/memory-budget.ts'
import { METHODS } from '../../base/node-http.ts'
import { type IsPrivate, type PrivatePaths, privateFiles } from '../../base/private-files.ts'
import type { RealPaths } from '../../base/real-paths.ts'
import { positionOf } from '../../config/routes.ts'
import type { PushedFiles } from '../../config/schema/push.ts'
import type { ConfigFile } from '../../config/schema.ts'
import { isRegexPath } from '../../config/text/key-parts.ts'
import { fillTemplate, REST } from '../../config/text/path-pattern.ts'
import { RouteHistory } from '../../placement/request-chooser.ts'
import type { HeaderPairs } from '../../route/headers.ts'
import { showLogin } from '../../route/options/access.ts'
import { pathFault } from '../../route/path-spelling.ts'
import { type Reply, replyError } from '../../route/reply.ts'
import type { RequestHead } from '../../route/request.ts'
import type { Priority, Step, Verdict } from '../../route/step.ts'
import { bareHost } from '../../wire/http1/request-head.ts'
import { CHALLENGE_PATH, type Challenge } from '../acme/challenge.ts'
import { CalledWorkerPicker, CalledWorkers } from '../balance/called-workers.ts'
import { TaskPicker, TaskTargets } from '../balance/task.ts'
import { UpstreamPicker } from '../balance/upstreams.ts'
import { type WorkerBalance, WorkerPicker } from '../balance/worker.ts'
import type { FoundContent } from '../files/file-finder.ts'
import { FileServer, filesTarget } from '../files/file-server.ts'
import { retriedStatusesOf } from '../forward/retries.ts'
import { countAnswer, type Meters, type RouteMeter } from '../metrics/meters.ts'
import type { ShardGates } from '../overload/shard-gates.ts'
import type { HandOn, Plan, Planner } from '../plan/plan.ts'
import { chained, phaseOf, RouteSteps } from '../plan/route-steps.ts'
import type { BodyLimit } from '../plan/target.ts'
import { type ForwardTimes, reportTimeout, timesOf } from '../plan/time-limits.ts'
import type { SessionAnswers, WebSocketClients } from '../sessions/websocket-clients.ts'
import { ConnectRules, OnlyPicker } from './connect.ts'
import { FileGuards, isRefusal, type Suspects } from './file-guards.ts'
import { UrlTable } from './public-urls.ts'
import {
  type CompilerDeps,
  inheritedSteps,
  RouteCompiler,
  type StepsByOption,
} from './route-compiler.ts'
import type { CompiledRoute, Match, RouteOf, RouteTable } from './routes.ts'
import { pathOf } from './routes.ts'
import type { Shedder } from './shedder.ts'
import { knownSlotsOf, ticketsOf } from './tickets.ts'

interface PlannerDeps extends CompilerDeps {
  readonly workers: WorkerBalance
  readonly webSockets: WebSocketClients
  readonly meters: Meters
  readonly shedder: Shedder
  readonly gates: ShardGates
}

/** Methods that pools, hosts and http-proxy can parse. Node's parser rejects all others. */
const KNOWN_METHODS: ReadonlySet<string> = new Set(METHODS)

const COMMON_METHODS = 'GET, HEAD, POST, PUT, PATCH, DELETE, OPTIONS'

const NO_HEADERS: HeaderPairs = []
/** The headers of an open route may let shared caches keep its files. */
const PRIVATE: HeaderPairs = [['Cache-Control', 'private']]

/** The largest request body that the targets of each kind of route accept. */
export type BodyLimits = Readonly<Record<'task' | 'worker', BodyLimit>>

export interface PlannerInit {
  readonly table: RouteTable
  /** Value of `aries-auth`; empty: the header is not sent. */
  readonly token: string
  readonly bodyLimits: BodyLimits
  /** Defaults for settings that a route does not have. */
  readonly front: ConfigFile['front']
  /** Request headers that describe client certificates. */
  readonly subjectHeaders: readonly string[]
  readonly pushedFiles: PushedFiles | undefined
  readonly privatePaths: PrivatePaths
}

/** What all routes with folders share. */
interface FolderTerms {
  readonly pushed: PushedFiles | undefined
  readonly privateFiles: RealPaths<IsPrivate>
  readonly guards: FileGuards | undefined
  readonly front: ConfigFile['front']
  readonly routes: ReadonlyMap<CompiledRoute, PlannedRoute>
}

type Check = NonNullable<Step['authorize']>

/** `answerHeaders`: those that the checks add to the response. */
type Serve = (head: RequestHead, match: Match, answerHeaders: HeaderPairs | undefined) => Plan

/** A route as the planner runs it: its checks, and then the plan for its kind of target. */
interface PlannedRoute {
  readonly byOption: StepsByOption
  readonly steps: RouteSteps
  readonly checks: readonly Check[]
  /** False: `checks` has only the two of the front, which nearly all requests pass. */
  readonly hasOwnChecks: boolean
  /** Undefined: preflight requests are ordinary ones. */
  readonly preflight: ((head: RequestHead, method: string) => Plan) | undefined
  readonly serve: Serve
}

interface RoutesInForce {
  readonly table: RouteTable
  readonly routes: ReadonlyMap<CompiledRoute, PlannedRoute>
  readonly connects: ConnectRules
  /** A route answers preflight requests itself. */
  readonly hasPreflights: boolean
  /** Request headers that clients may not set. */
  readonly guarded: readonly string[]
}

/** Plans each request of a shard by the current routes. */
export class RoutePlanner implements Planner {
  readonly #deps: PlannerDeps
  readonly #compiler: RouteCompiler
  readonly #unrouted: RouteSteps
  #inForce: RoutesInForce
  /** Of the routes that were compiled last. */
  #knownSlots: ReadonlyMap<CompiledRoute, string> = new Map()
  /** Path → answer to an ACME challenge. Undefined: there are none. */
  #challenges: ReadonlyMap<string, string> | undefined

  constructor(deps: PlannerDeps, init: PlannerInit) {
    this.#deps = deps
    this.#compiler = new RouteCompiler(deps)
    this.#unrouted = new RouteSteps([], deps.meters.unrouted)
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
    const { table, front, subjectHeaders } = init
    const urls = new UrlTable(table)
    this.#knownSlots = knownSlotsOf(table)
    this.#deps.meters.keepRoutes(new Set(table.routes.map(({ name }) => name)))
    const routes = new Map<CompiledRoute, PlannedRoute>()
    const folders: FolderTerms = {
      pushed: init.pushedFiles,
      privateFiles: privateFiles(init.privatePaths),
      guards: FileGuards.of(table),
      front,
      routes,
    }
    // The paths and hosts of one route of the file share its queue, limits and caches.
    const rows = new Map(rowsOfRoutes(table.routes).map((row, i) => [table.routes[i], row]))
    for (const all of Map.groupBy(table.routes, positionOf).values()) {
      const meter = this.#deps.meters.route(rows.get(all[0])!)
      const planned = this.#compileRoute(all, meter, init, urls, folders)
      for (const route of all) routes.set(route, planned)
    }
    const steps = [...routes.values()].flatMap(({ byOption }) => byOption)
    const ofSteps = new Set(steps.flatMap((step) => step?.guardedHeaders ?? []))
    return {
      table,
      routes,
      connects: new ConnectRules(front.connectTo),
      hasPreflights: steps.some((step) => step?.preflight !== undefined),
      guarded: [...ofSteps, ...subjectHeaders.map((name) => name.toLowerCase())],
    }
  }

  #compileRoute(
    all: readonly CompiledRoute[],
    meter: RouteMeter,
    { token, bodyLimits, front }: PlannerInit,
    urls: UrlTable,
    folders: FolderTerms,
  ): PlannedRoute {
    const route = all[0]!
    const byOption = this.#compiler.stepsOf(route, meter)
    const list = byOption.filter((step) => step !== undefined)
    const isToNode = route.kind === 'task' || route.kind === 'worker'
    const steps = new RouteSteps(list, meter, front, isToNode ? bodyLimits[route.kind] : undefined)
    const compileServe = (): Serve => {
      switch (route.kind) {
        case 'task':
          return this.#toPool(route, steps, token)
        case 'worker':
          return this.#toWorker(route, steps)
        case 'upstreams':
          return this.#tryFiles(route, steps, folders, this.#toUpstreams(route, steps, list, urls))
        case 'files':
          return this.#toFiles(route, steps, folders)
        case 'redirect':
          return this.#redirect(route, steps)
        case 'respond':
          return this.#respond(route, steps)
      }
    }
    return {
      byOption,
      steps,
      checks: this.#checksOf(route, list, steps),
      hasOwnChecks: list.some((step) => 'screen' in step || 'admit' in step || 'authorize' in step),
      preflight: this.#compilePreflight(list, steps),
      serve: compileServe(),
    }
  }

  plan(head: RequestHead): Plan {
    const answer = this.#challenges?.get(head.path)
    if (answer !== undefined) {
      const headers = [['Content-Type', 'application/octet-stream']] as const
      return this.#reply({ status: 200, headers, body: answer })
    }
    const { table, connects, hasPreflights, guarded, routes } = this.#inForce
    for (const name of guarded) head.setHeader(name, undefined)
    head.guarded = guarded
    const { identity } = head
    if (identity?.fault !== undefined) {
      return this.#fail(new AriesError('ARIES_E_CERTIFICATE_REQUIRED', identity.fault))
    }
    if (identity?.headers !== undefined)
      for (const line of identity.headers) head.setHeader(...line)
    let match: Match | undefined
    try {
      if (head.method === 'CONNECT') return connects.plan(head)
      const preflight = hasPreflights ? this.#preflight(head) : undefined
      if (preflight !== undefined) return preflight
      match = table.match(head)
    } catch (thrown) {
      return this.#fail(toAriesError(thrown))
    }
    if (match === undefined) return this.#unmatched(head, table)
    const { route, exact, limiter } = match
    const planned = routes.get(route)!
    head.route = route
    if (!MEMORY_FOR.requests.admits(this.#deps.stats.inFlight))
      return this.#reply(replyError(memoryShort()), planned.steps)
    if (head.upgrade !== undefined && !mayUpgrade(route, head)) head.upgrade = undefined
    if ((exact ?? limiter) !== undefined) {
      const ofExact = exact && routes.get(exact)!.byOption
      const ofLimiter = limiter && routes.get(limiter)!.byOption
      const list = inheritedSteps(planned.byOption, ofExact, ofLimiter)
      return this.#check(head, match, planned, this.#checksOf(route, list, planned.steps))
    }
    const mayRefuse =
      planned.hasOwnChecks || this.#deps.shedder.isLate || !KNOWN_METHODS.has(head.method)
    return mayRefuse
      ? this.#check(head, match, planned, planned.checks)
      : planned.serve(head, match, undefined)
  }

  #unmatched(head: RequestHead, table: RouteTable): Plan {
    if (head.path === '*') {
      // `OPTIONS *` is about the front itself (RFC 9110 §9.3.7).
      const headers = [['Allow', COMMON_METHODS]] as const
      return this.#reply({ status: 204, headers, body: '' })
    }
    const requestText = `${head.method} ${shown(head.path)}`
    const methods = table.methodsFor(head).join(', ')
    if (methods === '') {
      return this.#fail(
        new AriesError('ARIES_E_NO_ROUTE', `no route matches ${requestText}`),
        this.#unrouted,
      )
    }
    const message = `no route matches ${requestText}; allowed methods: ${methods}`
    const error = new AriesError('ARIES_E_METHOD_NOT_ALLOWED', message)
    return this.#fail(error, this.#unrouted, [['Allow', methods]])
  }

  // Checks.

  /** All checks of a route, in the order in which they refuse. */
  #checksOf(route: CompiledRoute, list: readonly Step[], { priority }: RouteSteps): Check[] {
    // If the front answers at once, there is no work to save.
    const forwards = route.kind !== 'redirect' && route.kind !== 'respond'
    return [
      ...phaseOf(list, 'screen'),
      ...(forwards ? [() => this.#shed(priority)] : []),
      ...phaseOf(list, 'admit'),
      ...(isReadByNode(route) ? [({ method }: RequestHead) => checkMethod(route, method)] : []),
      ...phaseOf(list, 'authorize'),
    ]
  }

  /** Serves the request if it passes `checks`. `earlier`: the headers of those that it has passed. */
  #check(
    head: RequestHead,
    match: Match,
    planned: PlannedRoute,
    checks: readonly Check[],
    earlier?: HeaderPairs,
  ): Plan {
    let headers = earlier
    for (let i = 0; i < checks.length; i++) {
      const verdict = checks[i]!(head, headers ?? NO_HEADERS)
      if (verdict === undefined) continue
      if (verdict instanceof Promise) {
        return this.#awaitVerdict(head, match, planned, verdict, checks.slice(i + 1), headers)
      }
      if (verdict.refusal !== undefined) return this.#refuse(head, match, planned, verdict)
      headers = withHeadersOf(verdict, headers)
    }
    return planned.serve(head, match, headers)
  }

  /** `rest`: the checks that follow. */
  #awaitVerdict(
    head: RequestHead,
    match: Match,
    planned: PlannedRoute,
    coming: Promise<Verdict>,
    rest: readonly Check[],
    earlier: HeaderPairs | undefined,
  ): Plan {
    const ready = coming.then(
      (verdict) => () =>
        verdict.refusal === undefined
          ? this.#check(head, match, planned, rest, withHeadersOf(verdict, earlier))
          : this.#refuse(head, match, planned, verdict),
    )
    return { kind: 'wait', steps: planned.steps, ready }
  }

  #refuse(head: RequestHead, { worker }: Match, { steps }: PlannedRoute, verdict: Verdict): Plan {
    const { stats, webSockets } = this.#deps
    const refusal = verdict.refusal!
    if (refusal.error?.code === 'ARIES_E_RATE_LIMITED') stats.rateLimited += 1
    const plan = this.#reply(refusal, steps)
    const take =
      verdict.isDenied && worker !== undefined ? webSockets.reject(head, refusal) : undefined
    return take === undefined ? plan : { kind: 'take', steps, take }
  }

  /** Refuses the request before any work is done for it if the event loop lags. */
  #shed(priority: Priority): Verdict | undefined {
    const { shedder, stats } = this.#deps
    if (!shedder.refuses(priority)) return undefined
    stats.shed += 1
    const message = `the front is overloaded: its event loop lags by ${Math.round(shedder.lagMs)} ms (front.shedLagMs)`
    return { refusal: replyError(limitError('front.shedLagMs', 'ARIES_E_OVERLOADED', message)) }
  }

  /** Lets the route for the method that a preflight request asks about answer it. */
  #preflight(head: RequestHead): Plan | undefined {
    if (head.method !== 'OPTIONS' || head.header('origin') === undefined) return undefined
    const method = head.header('access-control-request-method')
    if (method === undefined) return undefined
    const { table, routes } = this.#inForce
    const route = table.matchAs(head, { method })?.route
    const preflight = route && routes.get(route)!.preflight
    if (preflight === undefined) return undefined
    head.route = route
    return preflight(head, method)
  }

  #compilePreflight(list: readonly Step[], steps: RouteSteps): PlannedRoute['preflight'] {
    const at = list.findIndex((step) => 'preflight' in step)
    if (at < 0) return undefined
    const screens = phaseOf(list, 'screen')
    const edit = chained(phaseOf(list.slice(at + 1), 'reply'))
    const unedited = new RouteSteps([], steps.meter)
    return (head, method) => {
      for (const screen of screens) {
        const refusal = screen(head)?.refusal
        if (refusal !== undefined) return this.#reply(refusal, steps)
      }
      const reply = list[at]!.preflight!(head, method)
      return this.#reply(edit?.(reply, head) ?? reply, unedited)
    }
  }

  // The kinds of targets.

  #toPool(route: RouteOf<'task'>, steps: RouteSteps, token: string): Serve {
    const { balancing, webSockets, workers } = this.#deps
    const { taskBalance, taskQueues } = balancing
    const targets = new TaskTargets(taskBalance, { ...route, token })
    const queue = taskQueues[steps.priority]
    const place = { queue, meter: steps.meter!, history: new RouteHistory() }
    const pools = (path: string): TaskPicker => new TaskPicker(taskBalance, place, targets, path)
    const tickets = ticketsOf(this.#deps.gates, route, steps)
    // Which worker each path calls, to run the task beside it.
    const called = route.isProject ? new CalledWorkers() : undefined
    const calledHost = (path: string): CalledWorkerPicker =>
      new CalledWorkerPicker(
        { workers, places: taskBalance },
        called!,
        { path, task: targets.task },
        () => pools(path),
      )
    return (head, _, answerHeaders) => {
      const isForWebSocket = head.upgrade !== undefined
      const fault = isForWebSocket ? webSockets.fault(head) : undefined
      if (fault !== undefined) return this.#fail(fault, steps)
      return {
        kind: 'forward',
        steps,
        picker: called === undefined || isForWebSocket ? pools(head.path) : calledHost(head.path),
        ticket: tickets?.(head, called?.get(head.path)?.name),
        answerHeaders,
        handOn: isForWebSocket
          ? this.#handOn(head, { editReply: steps.editReply, answerHeaders })
          : undefined,
      }
    }
  }

  /** Opens a WebSocket that a task forwards to a worker. */
  #handOn(head: RequestHead, answers: SessionAnswers): HandOn {
    return (to, socket, early) => {
      const worker = parseWorkerId(to.worker)
      this.#deps.webSockets.open(head, worker, { socket, early }, answers, to)
    }
  }

  #toWorker(route: RouteOf<'worker'>, steps: RouteSteps): Serve {
    const { owners } = this.#deps.workers
    const tickets = ticketsOf(this.#deps.gates, route, steps)
    return (head, { worker }, answerHeaders) => {
      if (head.upgrade !== undefined) return this.#toSession(head, worker!, steps, answerHeaders)
      const picker = new WorkerPicker(this.#deps.workers, worker!, head)
      const name = tickets && formatWorkerId(worker!)
      const ticket = tickets?.(head, name, owners.get(name!)?.node)
      return { kind: 'forward', steps, picker, ticket, answerHeaders, handOn: undefined }
    }
  }

  #toSession(
    head: RequestHead,
    worker: WorkerId,
    steps: RouteSteps,
    answerHeaders: HeaderPairs | undefined,
  ): Plan {
    const { webSockets } = this.#deps
    steps.request?.(head)
    const fault = webSockets.fault(head)
    if (fault !== undefined) return this.#fail(fault, steps, answerHeaders)
    const answers = { editReply: steps.editReply, answerHeaders }
    return {
      kind: 'take',
      steps,
      take: (socket, early) => webSockets.open(head, worker, { socket, early }, answers),
    }
  }

  #toUpstreams(
    route: RouteOf<'upstreams'>,
    steps: RouteSteps,
    list: readonly Step[],
    table: UrlTable,
  ): Serve {
    const { balancing } = this.#deps
    const { rewrite, upstreamHost } = route
    const { queue } = steps.terms
    const { listener, scheme, path, methods, headers, cookies, query } = route
    const owner = JSON.stringify([
      listener,
      scheme,
      route.host,
      path,
      methods,
      headers,
      cookies,
      query,
      rewrite,
    ])
    const group = balancing.openGroup(route, { ...queue, owner, priority: steps.priority })
    const affinity = phaseOf(list, 'affinity')[0]?.(group)
    const bound = balancing.bind(owner, {
      group,
      affinity,
      retried: retriedStatusesOf(steps.terms),
      meter: steps.meter!,
    })
    const tickets = ticketsOf(this.#deps.gates, route, steps, this.#knownSlots.get(route))
    const host = upstreamHost === 'upstream' ? '' : upstreamHost
    const ownUrls = table.of(route)
    return (head, { taken, route: matched }, answerHeaders) => {
      const urls = matched === route ? ownUrls : table.of(matched as typeof route)
      const rewritten =
        rewrite === undefined ? undefined : fillTemplate(rewrite, taken, head.target)
      // `/img*` matches `/img../x`, which `/images/*` would rewrite to `/images/../x`.
      const badPath = rewritten === undefined ? undefined : pathFault(rewritten)
      if (badPath !== undefined) return this.#fail(badPath, steps)
      try {
        urls.editRequest(head)
      } catch (thrown) {
        return this.#fail(toAriesError(thrown), steps)
      }
      if ((head.login ?? head.identity?.headers) !== undefined) showLogin(head)
      const picker = new UpstreamPicker(balancing.upstreamBalance, bound, head)
      const ticket = tickets?.(head, affinity?.keyOf(head))
      return { kind: 'forward', steps, picker, ticket, answerHeaders, rewritten, host, urls }
    }
  }

  /** Serves the file of a request if `tryFiles` has it. */
  #tryFiles(
    { tryFiles, rewrite, position }: RouteOf<'upstreams'>,
    steps: RouteSteps,
    folders: FolderTerms,
    otherwise: Serve,
  ): Serve {
    if (tryFiles === undefined) return otherwise
    const config = { files: tryFiles, index: 'index.html', position }
    const files = new FileServer(config, folders.pushed, folders.privateFiles)
    const send = this.#sendFile(files, steps, folders)
    return (head, match, answerHeaders) => {
      const { method, upgrade, target } = head
      const rewritten = rewrite === undefined ? target : fillTemplate(rewrite, match.taken, target)
      const isRead = (method === 'GET' || method === 'HEAD') && upgrade === undefined
      const found = isRead && files.has(pathOf(rewritten))
      const planFor = (isFile: boolean): Plan =>
        isFile ? send(head, match, rewritten, answerHeaders) : otherwise(head, match, answerHeaders)
      if (typeof found === 'boolean') return planFor(found)
      return { kind: 'wait', steps, ready: found.then((isFile) => () => planFor(isFile)) }
    }
  }

  #toFiles(route: RouteOf<'files'>, steps: RouteSteps, folders: FolderTerms): Serve {
    const { rewrite } = route
    const files = new FileServer(route, folders.pushed, folders.privateFiles)
    const send = this.#sendFile(files, steps, folders)
    return (head, match, answerHeaders = NO_HEADERS) => {
      const { taken, route: matched } = match
      const { path, target } = head
      if (rewrite !== undefined || isRegexPath(matched.path)) {
        // The folder serves no name with a segment that begins with a dot.
        const rewritten = rewrite === undefined ? target : fillTemplate(rewrite, taken, target)
        return send(head, match, rewritten, answerHeaders)
      }
      const rest = taken[REST] ?? ''
      const name =
        rest.startsWith('/') || rest.startsWith('\\') ? rest.replace(/^[/\\]+/, '') : rest
      // A slice is cheaper than a concatenation.
      const rewritten = path.endsWith(`/${name}`)
        ? target.slice(path.length - name.length - 1)
        : `/${name}${target.slice(path.length)}`
      // Only these paths can have a segment that leaves the folder.
      const mayLeave = head.spelling !== undefined || name.startsWith('.')
      const badPath = mayLeave ? pathFault(rewritten) : undefined
      if (badPath !== undefined) return this.#fail(badPath, steps)
      if (taken[REST] === '' && !path.endsWith('/')) {
        // `/app` for `/app/*`: the links of the index are relative to `/app/`.
        const location = `./${path.slice(path.lastIndexOf('/') + 1)}/${target.slice(path.length)}`
        const headers = [['Location', location] as const, ...answerHeaders]
        return this.#reply({ status: 301, headers, body: '' }, steps)
      }
      return send(head, match, rewritten, answerHeaders)
    }
  }

  /** Plans the answer from a folder, after the checks of a route that guards the file under another name. */
  #sendFile(files: FileServer, steps: RouteSteps, { guards, routes, front }: FolderTerms) {
    const times = steps.times ?? timesOf(front)
    const picker = new OnlyPicker(filesTarget(files), this.#deps.stats)
    return (head: RequestHead, match: Match, rewritten: string, headers?: HeaderPairs): Plan => {
      const send: Serve = (_head, _match, answerHeaders) => {
        return { kind: 'forward', steps, picker, answerHeaders, rewritten }
      }
      if (guards === undefined) return send(head, match, headers)
      const asked = pathOf(rewritten)
      const planFor = (suspects: Suspects | undefined): Plan => {
        let guard: CompiledRoute | undefined
        try {
          guard = suspects && guards.guardOf(head, match.route, asked, suspects)
        } catch (thrown) {
          return this.#fail(toAriesError(thrown), steps)
        }
        if (guard === undefined) return send(head, match, headers)
        if (guard.needsCertificate && head.identity?.login === undefined) {
          const why = 'this file is only for clients with a certificate'
          return this.#fail(new AriesError('ARIES_E_CERTIFICATE_REQUIRED', why), steps)
        }
        const planned = routes.get(guard)!
        const serve = isRefusal(guard) ? planned.serve : send
        const all = [...(headers ?? []), ...PRIVATE]
        return this.#check(head, match, { ...planned, serve }, planned.checks, all)
      }
      const suspectsOf = (found: FoundContent | undefined) =>
        found && guards.suspectsOf(match.route, found)
      const found = files.contentOf(asked)
      const suspects = found instanceof Promise ? found.then(suspectsOf) : suspectsOf(found)
      if (!(suspects instanceof Promise)) return planFor(suspects)
      const ready = suspects.then((all) => () => planFor(all))
      return this.#awaitDisk(ready, steps, times)
    }
  }

  #awaitDisk(coming: Promise<() => Plan>, steps: RouteSteps, times: ForwardTimes): Plan {
    const limit =
      times.requestTimeoutMs < times.responseTimeoutMs ? 'requestTimeoutMs' : 'responseTimeoutMs'
    if (!Number.isFinite(times[limit])) return { kind: 'wait', steps, ready: coming }
    const late = (): Plan => {
      const message = reportTimeout(times, limit, 'no file could be opened')
      return this.#fail(new AriesError('ARIES_E_TIMEOUT', message), steps)
    }
    const { promise: ready, resolve, reject } = Promise.withResolvers<() => Plan>()
    const timer = setTimeout(resolve, times[limit], late)
    void coming.then(resolve, reject).finally(() => clearTimeout(timer))
    return { kind: 'wait', steps, ready }
  }

  #redirect({ status, redirect, anyHost }: RouteOf<'redirect'>, steps: RouteSteps): Serve {
    return (head, { taken }, answerHeaders = NO_HEADERS) => {
      if (anyHost && head.publicHost === '')
        return this.#fail(
          new AriesError('ARIES_E_BAD_REQUEST', 'the request has no Host header'),
          steps,
        )
      const location = fillTemplate(redirect, taken, head.target).replace(
        /(?<=^https?:\/\/)\{host\}/,
        () => bareHost(head.publicHost),
      )
      const headers = [['Location', location] as const, ...answerHeaders]
      return this.#reply({ status, headers, body: '', isIntended: true }, steps)
    }
  }

  #respond(
    { reply: { status, headers: own, body } }: RouteOf<'respond'>,
    steps: RouteSteps,
  ): Serve {
    return (_head, _match, answerHeaders) => {
      const headers = answerHeaders === undefined ? own : [...own, ...answerHeaders]
      return this.#reply({ status, headers, body, isIntended: true }, steps)
    }
  }

  /** `steps`: undefined when no route matches. */
  #fail(error: AriesError, steps?: RouteSteps, headers?: HeaderPairs): Plan {
    return this.#reply(replyError(error, headers), steps)
  }

  #reply({ status, headers, body, error, isIntended }: Reply, steps?: RouteSteps): Plan {
    countAnswer(this.#deps.stats, 'none', status)
    return { kind: 'reply', steps, status, headers, body, error, isIntended }
  }
}

function withHeadersOf(
  { answerHeaders }: Verdict,
  earlier: HeaderPairs | undefined,
): HeaderPairs | undefined {
  return earlier && answerHeaders ? [...earlier, ...answerHeaders] : (earlier ?? answerHeaders)
}

function checkMethod({ path }: CompiledRoute, method: string): Verdict | undefined {
  if (KNOWN_METHODS.has(method)) return undefined
  const error = new AriesError(
    'ARIES_E_METHOD_UNKNOWN',
    `the route ${path} does not support the method ${method}`,
  )
  return { refusal: replyError(error) }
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

/** Shortens a path for a message. */
function shown(path: string): string {
  return path.length <= 100 ? path : `${path.slice(0, 100)}…`
}
