/** Collects what the page shows. It asks everyone at once, so that a member that hangs delays the page only once. */
import { toAriesError } from '../base/errors.ts'
import { parseWorkerId } from '../base/identity.ts'
import { nameOfRoute } from '../config/routes.ts'
import type { AdminTerms } from '../wire/admin-connector.ts'
import type { NodeStatusInfo, WorkerDetail, WorkerInfo, WorkersQuery } from '../wire/rpc.ts'
import type { StoredState } from '../wire/stored.ts'
import type { ClusterInfo, FrontInfo, RouteInfo } from './api.ts'
import { askFronts } from './ask-fronts.ts'
import type { ClusterView } from './cluster-view.ts'
import type { ResultOf } from './operations.ts'
import { sumOf } from './page-traffic.ts'
import type { HistoryRow } from './release-rows.ts'
import { adminAddressOf, routeText, targetText } from './text.ts'
import type { TrafficSeries } from './traffic-info.ts'

/** The page is read every second, so it does not show large states. */
const STATE_BYTES_MAX = 1_048_576
/** A little more than members get for their status. */
const PART_TIMEOUT_MS = 2_200
/** To list the schedules, a node loads the states of their workers from the store, which may be megabytes. */
export const SCHEDULES_KEPT_MS = 10_000

/** By configuration. */
const keptSchedules = new WeakMap<object, Promise<PageData['schedules']>>()

/** A text in place of a part says why that part is missing. */
export interface PageData {
  /** The member that was asked. */
  readonly self: string
  /** The browser has its admin address, and not that of a tunnel or proxy, so it may reach other members, too. */
  readonly isDirect: boolean
  readonly cluster: ClusterInfo
  /** Of the nodes and fronts that have answered. */
  readonly statuses: readonly NodeStatusInfo[]
  readonly fronts: readonly FrontInfo[]
  readonly routes: readonly PageRoute[]
  /** Undefined: the machine accepts no pushes. */
  readonly history: readonly HistoryRow[] | undefined
  readonly schedules: ResultOf<'schedules'> | string
  /** Undefined: the product has no workers. */
  readonly workers: readonly WorkerInfo[] | undefined
  readonly query: WorkersQuery
  /** The worker that `?worker=` names, and its state if the request may read that. */
  readonly worker?: WorkerDetail | string | undefined
  readonly state?: StoredState | string | undefined
}

/** A route of the file, with all its paths and hosts. */
export interface PageRoute extends Pick<RouteInfo, 'kind'> {
  readonly row: string
  readonly takes: string
  readonly goesTo: string
  /** The name under which fronts list its upstreams. */
  readonly backend: string
  readonly command: string | undefined
  readonly traffic: TrafficSeries | undefined
}

interface PageRequest extends Pick<PageData, 'query' | 'history'> {
  readonly worker: string | null
  readonly canReadState: boolean
  readonly host: string | undefined
  readonly terms: AdminTerms
  /** Undefined: the member is a node. */
  readonly front: FrontInfo | undefined
}

export async function gatherPage(view: ClusterView, request: PageRequest): Promise<PageData> {
  const { worker: name, query, front, canReadState } = request
  // The reason of a failure may quote the output of a program.
  const history = request.history?.map((row) => (canReadState ? row : { ...row, why: undefined }))
  const { config, selfId: self } = view
  const cluster = view.cluster()
  // Workers of a class that has left the configuration may still run.
  const hasWorkers = config.classes.size > 0 || cluster.members.some((each) => each.workers > 0)
  const otherFronts = cluster.members.filter(({ id, role }) => role === 'front' && id !== self)
  const [known, others, workers, schedules, worker, state] = await Promise.all([
    view.status(),
    askFronts(otherFronts, request.terms),
    hasWorkers ? view.ask('workers', query) : undefined,
    schedulesOf(view),
    name === null ? undefined : orWhyNot(() => view.worker(parseWorkerId(name))),
    name === null || !canReadState
      ? undefined
      : orWhyNot(() => view.ask('state', { ...parseWorkerId(name), bytesMax: STATE_BYTES_MAX })),
  ])
  const fronts = front ? [front, ...others] : others
  const root = config.pushedFiles?.root
  const all = cluster.routes.map((info, i) => ({ info, route: config.routes[i]! }))
  const routes = Array.from(
    Map.groupBy(all, ({ info }) => info.row!),
    ([row, same]): PageRoute => {
      const { info, route } = same[0]!
      const { backend, program } =
        'upstreams' in route ? route : { backend: undefined, program: undefined }
      return {
        row,
        kind: info.kind,
        takes: same.map((each) => routeText(each.info)).join(', '),
        goesTo: root ? targetText(route).replace(`${root}/`, '') : targetText(route),
        backend: backend ?? nameOfRoute(route),
        command: program?.name,
        traffic: trafficOf(fronts, 'routes', row),
      }
    },
  )
  const own = cluster.members.find(({ id }) => id === self)
  const isDirect = own !== undefined && adminAddressOf(own) === request.host
  const statuses = [...known, ...others.map(({ status }) => status)]
  return {
    self,
    isDirect,
    cluster,
    statuses,
    fronts,
    routes,
    history,
    schedules,
    workers,
    query,
    worker,
    state,
  }
}

async function schedulesOf(view: ClusterView): Promise<PageData['schedules']> {
  const { config } = view
  // The triggers of a Cloudflare project are only in its classes.
  const ofClasses = config.classes.values().some(({ schedules = [] }) => schedules.length > 0)
  if (!ofClasses && Object.keys(config.schedules).length === 0) return []
  return keptSchedules.getOrInsertComputed(config, () => {
    setTimeout(() => keptSchedules.delete(config), SCHEDULES_KEPT_MS).unref()
    return orWhyNot(() => view.ask('schedules', {}))
  })
}

export function trafficOf(
  fronts: readonly FrontInfo[],
  kind: 'routes' | 'targets',
  name: string,
): TrafficSeries | undefined {
  return sumOf(
    fronts.flatMap(({ traffic }) =>
      Object.hasOwn(traffic[kind], name) ? traffic[kind][name]! : [],
    ),
  )
}

/** A closed worker or a store that is away must not fail the whole page, or hold it up. */
async function orWhyNot<T>(ask: () => Promise<T>): Promise<T | string> {
  const late = Promise.withResolvers<string>()
  const timer = setTimeout(late.resolve, PART_TIMEOUT_MS, 'a node or the store does not answer')
  try {
    return await Promise.race([ask(), late.promise])
  } catch (error) {
    return toAriesError(error).message
  } finally {
    clearTimeout(timer)
  }
}
