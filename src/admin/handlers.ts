/** The functions of the `OPERATIONS` whose place is `member`. */
import type { IncomingMessage } from 'node:http'
import type { Readable } from 'node:stream'
import { AriesError } from '../base/errors.ts'
import type { DeadlineOrder } from '../base/finish-time.ts'
import { formatWorkerId } from '../base/identity.ts'
import type { KeyRing } from '../config/key-ring.ts'
import { upstreamsNamed } from '../config/upstream-names.ts'
import type { AdminTerms } from '../wire/admin-connector.ts'
import { HEADER } from '../wire/headers.ts'
import type { StreamAnswer } from '../wire/peers.ts'
import type { ForcedFrontDrainReport, FrontDrainReport } from './address-info.ts'
import type { FrontInfo, FrontOverview } from './api.ts'
import type { ClusterView } from './cluster-view.ts'
import type { Named, ParamsOf, ResultOf } from './operations.ts'
import type { Circumstances } from './page-document.ts'
import { refuse, textOf, wholeNumberOf } from './queries.ts'
import type { RecordedRequests } from './recorded-requests.ts'
import type { HistoryRow } from './release-rows.ts'
import type { ReplacedOrders, ReplacedReport } from './replaced-report.ts'
import { liftTimeLimit } from './request-limit.ts'
import type { UpstreamInfo } from './upstream-info.ts'

/** Longest time that clients may stay with a draining upstream: a week. */
const BOUND_MS_MAX = 604_800_000
/** After so long without input, TCP finds out whether its sender is still there. */
const INPUT_PROBE_MS = 60_000

/** A response as it is sent. Any other result of a function is sent as JSON, with status 200. */
export class RawAnswer {
  readonly body: string | Readable
  readonly headers: Readonly<Record<string, string>>
  readonly status: number

  constructor(body: string | Readable, headers: Readonly<Record<string, string>>, status = 200) {
    this.body = body
    this.headers = headers
    this.status = status
  }
}

export interface HandlerDeps {
  readonly view: ClusterView
  readonly keys: KeyRing
  readonly metrics: () => Promise<string>
  /** Undefined: the machine accepts no releases. */
  readonly releases?:
    | {
        answer(step: string, request: IncomingMessage): Promise<RawAnswer>
        history(): HistoryRow[]
      }
    | undefined
  /** Only on a front. */
  readonly upstreams?: {
    list(): UpstreamInfo[]
    /** Stops new clients. Clients bound to the upstream stay for `boundMs`. */
    drain(url: string, boundMs: number | undefined): UpstreamInfo
  }
  readonly requests?: Pick<RecordedRequests, 'list'>
  /** Only on a front. */
  readonly overview?: () => FrontOverview
  /** Only on a front: brings the notes up to date that need the file system. It waits for a second at most. */
  readonly refreshStatus?: () => Promise<void>
  /** Only on a node: why its code has not loaded. Empty: it has. */
  readonly checkCode?: () => Promise<readonly string[]>
  /** Only on a front: replaces it with a new process and resolves with that process's pid. */
  readonly replace?: () => Promise<number>
  /** Only on a front: rejects if a new process would not start. */
  readonly checkRestart?: () => Promise<void>
  /** Only on a front: adds responses that a replaced process has cut to its metrics. */
  readonly countCutResponses?: (count: number) => void
  /** Only on a front: takes the report of a replaced process. */
  readonly countReplaced?: (report: ReplacedReport) => ReplacedOrders
  /** Only on a front: see `FinishTime.order`. */
  readonly setDeadline?: (order: DeadlineOrder) => void
  /** Only on a front. Undefined: it shares no virtual addresses. */
  readonly addresses?: () =>
    | {
        drain(options: { isOptional?: boolean; isForRestart?: boolean }): Promise<FrontDrainReport>
        undrain(): void
        forceOut(front: string): Promise<ForcedFrontDrainReport>
      }
    | undefined
}

interface HandlerInit {
  readonly terms: () => AdminTerms
  readonly canReadState: (request: IncomingMessage) => boolean
}

type Handlers = {
  readonly [N in Named<{ place: 'member' }>]: (
    params: ParamsOf<N>,
    request: IncomingMessage,
    /** Receives the members whose part the result lacks. */
    missing: Set<string>,
  ) => ResultOf<N> | RawAnswer | Promise<ResultOf<N> | RawAnswer>
}

export function handlersOf(
  {
    view,
    keys,
    metrics,
    upstreams,
    requests,
    overview,
    replace,
    checkRestart,
    countCutResponses,
    countReplaced,
    setDeadline,
    addresses,
    refreshStatus,
    checkCode,
    releases,
  }: HandlerDeps,
  { terms, canReadState }: HandlerInit,
): Handlers {
  const ofFront = () =>
    upstreams ?? refuse('a node has no upstreams: send this request to the admin port of a front')
  /** Applies to each name that the configuration has for the server. */
  const drainUpstream = (given: unknown, boundMs: () => number | undefined): UpstreamInfo => {
    const names = ofFront()
      .list()
      .map((info) => info.url)
    const url = textOf(given, 'the body must name an upstream: {"url":"http://…"}')
    const [first = url, ...others] = upstreamsNamed(url, names)
    const infos = [first, ...others].map((name) => ofFront().drain(name, boundMs()))
    return { ...infos[0]!, inFlight: infos.reduce((sum, { inFlight }) => sum + inFlight, 0) }
  }
  const addressesOf = (id: string) => {
    if (!addresses || id !== view.self.id) {
      refuse(`"${id}" is not this front: each front is drained through its own admin port`)
    }
    return addresses() ?? refuse(`${id} shares no virtual IPs, so there is nothing to drain`)
  }
  /** Undefined on a node. */
  const front = (): FrontInfo | undefined =>
    overview && upstreams && { status: view.self, ...overview(), upstreams: upstreams.list() }
  return {
    page: async ({ workers, worker }, request) => {
      const [{ gatherPage }, { renderPage }, { PAGE_HEADERS }] = await Promise.all([
        import('./page-data.ts'),
        import('./page.ts'),
        import('./page-document.ts'),
      ])
      const data = await gatherPage(view, {
        query: workers,
        worker,
        canReadState: canReadState(request),
        // `aries page` sends the key, and the `Host` that it reaches through its tunnel.
        host: request.headers[HEADER.auth] ? undefined : request.headers.host,
        terms: terms(),
        front: front(),
        history: releases?.history(),
      })
      return new RawAnswer(renderPage(data), PAGE_HEADERS)
    },
    health: () => ({ status: 'ok' }),
    ready: async ({ needsCode }) => {
      const codeNotes = (needsCode && (await checkCode?.())) || []
      const { ready: canServe, notes: problems, isWarmingUp } = view.self
      const ready = canServe && codeNotes.length === 0
      const notes = [...problems, ...codeNotes, ...(isWarmingUp ? ['it is warming up'] : [])]
      return jsonAnswer({ ready, notes }, ready ? 200 : 503)
    },
    metrics: async () =>
      new RawAnswer(await metrics(), { 'content-type': 'text/plain; version=0.0.4' }),
    cluster: () => view.cluster(),
    status: async (_params, _request, missing) => {
      await refreshStatus?.()
      return view.status(missing)
    },
    worker: (worker, _, missing) => view.worker(worker, missing),
    logs: (query, _, missing) => view.logs(query, missing),
    thaw: (worker) => view.ask('freeze', { ...worker, freeze: false }),
    checkpoint: (worker) => relayed(view.file(`/checkpoint/${formatWorkerId(worker)}`)),
    recover: ({ replace: replaces, ...worker }, request) => {
      const query = replaces ? '?replace=true' : ''
      return relayed(view.file(`/recover/${formatWorkerId(worker)}${query}`, request))
    },
    keys: () => keys.info,
    changeKeys: ({ sealed }) => keys.order(sealed),
    jobs: ({ all, limit }, _, missing) => view.jobs({ past: all, limit }, missing),
    jobOutput: ({ id, from, follow }) => {
      const query = `?from=${from}${follow === 'false' ? '' : `&follow=${follow}`}`
      return relayed(view.jobStream(id, `/output/${id}${query}`))
    },
    jobInput: ({ id }, request) => {
      // The input of a console or an import may last for hours.
      liftTimeLimit(request)
      request.socket.setKeepAlive(true, INPUT_PROBE_MS)
      return relayed(view.jobStream(id, `/input/${id}`, request))
    },
    front: () =>
      front() ?? refuse('this member is a node: send this request to the admin port of a front'),
    upstreams: () => ofFront().list(),
    requests: ({ id }) =>
      requests?.list(id) ??
      refuse('a node records no requests: send this request to the admin port of a front'),
    drainUpstream: ({ url, boundMs }) => {
      const refusal = `boundMs must be a whole number from 0 to ${BOUND_MS_MAX}`
      return drainUpstream(url, () => wholeNumberOf(boundMs, refusal, BOUND_MS_MAX))
    },
    undrainUpstream: ({ url }) => drainUpstream(url, () => undefined),
    drainFront: ({ id, optional, forRestart }) =>
      addressesOf(id).drain({ isOptional: optional, isForRestart: forRestart }),
    forceDrain: ({ id }) => view.forceDrain(id),
    forceDrainFront: ({ id }) =>
      addresses?.()?.forceOut(id) ??
      refuse(
        `${view.self.id} shares no virtual IPs: ask another front that shares virtual IPs with ${id}`,
      ),
    undrainFront: ({ id }) => {
      addressesOf(id).undrain()
      return {}
    },
    releaseStep: ({ id }, request) => {
      if (releases) return releases.answer(id, request)
      const why =
        'its machine accepts no releases; set `releases` in the configuration of that machine, and restart the member'
      throw new AriesError('ARIES_E_RELEASE_REFUSED', why)
    },
    countCutResponses: ({ id, count }) => {
      if (!countCutResponses || id !== view.self.id) refuse(`"${id}" is not this front`)
      countCutResponses(count)
      return {}
    },
    reportReplaced: ({ id, ...report }) => {
      if (!countReplaced || id !== view.self.id) refuse(`"${id}" is not this front`)
      return countReplaced(report)
    },
    frontDeadline: ({ id, ...order }) => {
      if (!setDeadline || id !== view.self.id) refuse(`"${id}" is not this front`)
      setDeadline(order)
      return {}
    },
    checkFrontRestart: async ({ id }) => {
      if (!checkRestart || id !== view.self.id) refuse(`"${id}" is not this front`)
      await checkRestart()
      return {}
    },
    restartFront: async ({ id }) => {
      if (replace && id === view.self.id) return { pid: await replace() }
      refuse(`"${id}" is not this front: each front is restarted through its own admin port`)
    },
  }
}

export function jsonAnswer(value: unknown, status?: number): RawAnswer {
  return new RawAnswer(`${JSON.stringify(value)}\n`, { 'content-type': 'application/json' }, status)
}

/** A browser that asks for the page gets a page. */
export async function errorAnswer(
  error: AriesError,
  { url = '', headers }: IncomingMessage,
  circumstances: Circumstances,
): Promise<RawAnswer> {
  if (!/^\/(\?|$)/.test(url) || !headers.accept?.includes('text/html'))
    return jsonAnswer(error.toBody(), error.status)
  const { errorPage, PAGE_HEADERS } = await import('./page-document.ts')
  return new RawAnswer(errorPage(error, circumstances), PAGE_HEADERS, error.status)
}

/** An answer that a node streams. */
async function relayed(answer: Promise<StreamAnswer>): Promise<RawAnswer> {
  const { status, type, body } = await answer
  return new RawAnswer(body, { 'content-type': type }, status)
}
