import type { Readable } from 'node:stream'
import { formatAddress } from '../base/address.ts'
import { AriesError } from '../base/errors.ts'
import { type DeadlineOrder, FinishTime } from '../base/finish-time.ts'
import { formatWorkerId, type WorkerId } from '../base/identity.ts'
import { realWorld } from '../base/world.ts'
import { DEV } from '../config/running.ts'
import { scheduledCommands } from '../config/schedule-entries.ts'
import type { Config } from '../config/schema.ts'
import { virtualAddressesOf } from '../config/virtual-addresses.ts'
import { placesOf } from '../gossip/member-table.ts'
import { isSeen } from '../gossip/quorum.ts'
import type { KnownMember, Membership } from '../gossip/types.ts'
import { machineCost, scaleOf, speedOf } from '../placement/cost.ts'
import type { JobInfo } from '../wire/job.ts'
import type { Peers, StreamAnswer } from '../wire/peers.ts'
import type { ForcedDrainReport, NodeStatusInfo, Rpc, WorkerDetail } from '../wire/rpc.ts'
import type { ClusterInfo, ClusterMember, LogLines } from './api.ts'
import { describeRoutes } from './describe-routes.ts'
import type { Operation } from './operation.ts'
import {
  type NodeCalls,
  type NodeOperation,
  OPERATIONS,
  type ParamsOf,
  type ResultOf,
} from './operations.ts'
import type { LogQuery } from './queries.ts'
import { adminAddressOf } from './text.ts'
import { rowsOfRoutes } from './traffic-info.ts'

/** Nodes that do not answer within this time are left out of gathered results. */
const GATHER_TIMEOUT_MS = 2_000
/** What a node may need to find the owner of a worker, before the time of the operation begins. */
const FIND_OWNER_MS = 10_000
/** Maximum number of decisions reported for one worker. */
const DECISIONS_MAX = 10
/** A forced drain may wait for a lease, and then opens hundreds of workers. */
const FORCED_DRAIN_MS = 600_000

interface ClusterViewInit {
  readonly config: () => Config
  readonly status: () => NodeStatusInfo
  readonly verdictOf?: (member: KnownMember) => ClusterMember['sickness']
  /** Of the cluster as a whole. */
  readonly warnings: () => readonly string[]
}

/**
 * The cluster as one member reaches it: passes operations on to their nodes, and collects what several nodes know. A
 * method with `missing` adds the nodes to it whose part its result lacks.
 */
export class ClusterView {
  readonly #membership: Membership
  readonly #peers: Peers<NodeCalls>
  readonly #init: ClusterViewInit
  /** Knows the deadlines that this member has passed on, because they may be later than the setting. */
  readonly #finishTime = new FinishTime(realWorld.clock, () => this.#init.config().finishTimeoutMs)

  constructor(deps: { membership: Membership; peers: Peers<NodeCalls> }, init: ClusterViewInit) {
    this.#membership = deps.membership
    this.#peers = deps.peers
    this.#init = init
  }

  get self(): NodeStatusInfo {
    return this.#init.status()
  }

  /** Cheaper than `self.id`. */
  get selfId(): string {
    return this.#membership.selfId
  }

  get config(): Config {
    return this.#init.config()
  }

  /** Passes an operation on to its place. */
  async ask<N extends NodeOperation>(
    name: N,
    params: ParamsOf<N>,
    missing?: Set<string>,
  ): Promise<ResultOf<N>> {
    return (await this.#passOn(name, params, missing)) as ResultOf<N>
  }

  async #passOn(name: NodeOperation, params: object, missing?: Set<string>): Promise<unknown> {
    const operation: Operation = OPERATIONS[name]
    const { place, awaitsResponses } = operation
    if (name === 'deadline') this.#finishTime.order(params as DeadlineOrder)
    // First the responses from before the command, then those that began meanwhile, and then an application saves.
    const waitMs = awaitsResponses ? 3 * this.#finishTime.longestMs : 0
    const timeoutMs = operation.timeoutMs && operation.timeoutMs + waitMs
    if (place === 'all-nodes') {
      const answers = await this.#gather(name, params, missing, this.#present(), timeoutMs)
      const joined = answers.flatMap(([, list]): unknown => list)
      return operation.narrow?.(joined, params) ?? joined
    }
    if (place === 'named-node') {
      const { id, ...others } = params as { id: string }
      const node = this.knownNode(id)
      if (timeoutMs !== undefined) this.#mustBeReachable(node)
      return this.#peers.call(node, name, others, { timeoutMs })
    }
    // Any node finds the owner of a worker.
    const searchMs = place === 'any-node' ? 0 : FIND_OWNER_MS
    return this.#peers.call(this.#anyNode(), name, params, {
      timeoutMs: timeoutMs && timeoutMs + searchMs,
    })
  }

  /** Has another node take the workers of this node. The nearest healthy node does it: this member, if it is one. */
  forceDrain(id: string): Promise<ForcedDrainReport> {
    const node = this.#anyNode(this.knownNode(id))
    return this.#peers.call(node, 'forcedrain', { node: id }, { timeoutMs: FORCED_DRAIN_MS })
  }

  /** Returns the id. Throws `ARIES_E_NODE_UNKNOWN`. */
  knownNode(id: string): string {
    const nodes = this.#membership.members().flatMap((m) => (m.role === 'node' ? [m.id] : []))
    if (nodes.includes(id)) return id
    const isFront = this.#membership.members().some((m) => m.id === id)
    throw new AriesError(
      'ARIES_E_NODE_UNKNOWN',
      `there is no node "${id}"${isFront ? ': it is a front, which has no workers, and can be drained only if it shares a virtual IP' : ''}; the cluster has ${nodes.join(', ') || 'no node'}`,
    )
  }

  cluster(): ClusterInfo {
    const config = this.#init.config()
    const members = this.#membership.members()
    const alive = members.filter((m) => m.role === 'node' && m.state === 'alive')
    const scale = scaleOf(alive.flatMap((m) => m.load ?? []))
    const virtualAddresses = virtualAddressesOf(config.map).map(({ address }) => address)
    const declared = new Map(placesOf(config.map).map((place) => [place.id, place]))
    const rows = rowsOfRoutes(config.routes)
    const nextAdminOf = (m: KnownMember): Pick<ClusterMember, 'nextAdmin'> => {
      const place = declared.get(m.id) ?? m
      const nextAdmin = adminAddressOf(m.announced ? { ...place, host: m.host } : place)
      return nextAdmin === adminAddressOf(m) ? {} : { nextAdmin }
    }
    return {
      cluster: config.map.cluster,
      mapEpoch: config.map.epoch,
      members: members.map(
        (m): ClusterMember => ({
          id: m.id,
          role: m.role,
          state: m.state,
          joined: m.joined ?? false,
          host: m.host,
          dataPort: m.dataPort,
          adminPort: m.adminPort,
          ...(m.adminHost === undefined ? {} : { adminHost: m.adminHost }),
          ...nextAdminOf(m),
          cordoned: m.meta.cordoned,
          draining: m.meta.draining,
          ...this.#sicknessOf(m),
          incarnation: m.meta.incarnation,
          load: m.load ?? null,
          loadAgeMs: m.load ? Math.round(m.loadAgeMs) : null,
          workers: m.load?.workers ?? 0,
          speed: m.load && m.role === 'node' ? Math.round(100 * speedOf(m.load)) / 100 : null,
          cost: m.load && m.role === 'node' ? machineCost(m.load, alive.length, scale) : null,
        }),
      ),
      routes: describeRoutes(config).map((route, i) => ({ ...route, row: rows[i]! })),
      ...(virtualAddresses.length > 0 && { virtualAddresses }),
      ...(config.deploy.trialMs > 0 &&
        process.env[DEV] !== '1' && { trialMs: config.deploy.trialMs }),
      ...(config.release !== undefined && { release: config.release }),
      ...(process.env[DEV] === '1' && { isDev: true }),
      notes: [...this.#init.status().notes, ...this.#init.warnings()],
    }
  }

  #sicknessOf(member: KnownMember): Pick<ClusterMember, 'sickness'> {
    const sickness = this.#init.verdictOf?.(member)
    return sickness ? { sickness } : {}
  }

  async status(missing?: Set<string>): Promise<NodeStatusInfo[]> {
    const self = this.#init.status()
    const asked = this.#present().filter(({ id }) => id !== self.id)
    const others = await this.#gather('status', {}, missing, asked)
    const answered = new Set(others.map(([id]) => id))
    const present = new Set(this.#present().map(({ id }) => id))
    const silent = asked.filter(({ id }) => present.has(id) && !answered.has(id))
    const notes = silent.map(
      ({ id, host, dataPort }) =>
        `${id} is in the cluster but does not answer this member at ${formatAddress(host, dataPort)}; check the network and the firewalls`,
    )
    const all = [
      { ...self, notes: [...self.notes, ...notes] },
      ...others.map(([, results]) => results),
    ]
    return all.sort((a, b) => (a.id < b.id ? -1 : 1))
  }

  /** Throws `ARIES_E_WORKER_UNKNOWN` when no node has the worker open. */
  async worker(id: WorkerId, missing = new Set<string>()): Promise<WorkerDetail> {
    let memories = await this.#gather('recall', id, missing)
    if (!memories.some(([, memory]) => memory.info)) {
      const responding = memories.map(([node]) => ({ id: node }))
      memories = await this.#gather('recall', { ...id, released: true }, missing, responding)
    }
    // Two nodes report the worker while it moves, or while one does not know yet that it is fenced.
    const infos = memories.flatMap(([, memory]) => memory.info ?? [])
    const info = infos.sort((a, b) => b.epoch - a.epoch)[0]
    if (!info) {
      const where = missing.size === 0 ? 'any node' : 'any node that responded'
      throw new AriesError(
        'ARIES_E_WORKER_UNKNOWN',
        `no worker ${formatWorkerId(id)} is open on ${where}; ${await this.#whyClosed(id)}`,
      )
    }
    const [decision, ...earlier] = memories
      .flatMap(([, memory]) =>
        memory.decision ? [memory.decision, ...(memory.earlier ?? [])] : [],
      )
      .sort((a, b) => b.atMs - a.atMs)
      .slice(0, DECISIONS_MAX)
    const moves = memories.flatMap(([, memory]) => memory.lastMove ?? [])
    const lastMove = moves.sort((a, b) => b.toEpoch - a.toEpoch)[0]
    return {
      ...info,
      ...(decision && { decision, earlier }),
      ...(lastMove && { lastMove }),
    }
  }

  async logs({ after, ...query }: LogQuery, missing = new Set<string>()): Promise<LogLines> {
    const nodes = this.#present()
    this.#addUnreachable(missing)
    const next = new Map(after)
    const results = await Promise.all(
      nodes.map(async ({ id }) => {
        const from = after && { after: after.get(id) ?? 0 }
        const [answer] = await this.#gather('printed', { ...query, ...from }, missing, [{ id }])
        if (answer) next.set(id, answer[1].next)
        return { id, answer: answer?.[1] }
      }),
    )
    const lines = results.flatMap(({ id, answer }) =>
      (answer?.lines ?? []).map((line) => ({ node: id, ...line })),
    )
    if (query.command !== undefined && !after && lines.length === 0)
      this.#mustBeCommand(query.command)
    return {
      lines: lines.sort((a, b) => a.atMs - b.atMs),
      next: new URLSearchParams(
        Array.from(next, ([id, n]): [string, string] => [id, String(n)]),
      ).toString(),
      missed: results.filter(({ answer }) => answer?.missed).map(({ id }) => id),
      silent: [...missing].sort(),
    }
  }

  /** Downloads a checkpoint from a node or, with `body`, uploads one: see `RpcFiles`. */
  file(path: string, body?: Readable): Promise<StreamAnswer> {
    return this.#peers.stream(this.#anyNode(), path, body)
  }

  async jobs(query: Rpc['jobs']['params'], missing?: Set<string>): Promise<readonly JobInfo[]> {
    const jobs = await this.#peers.call(this.#anyNode(), 'jobs', query)
    if (!jobs.some(({ state }) => state === 'running')) return jobs
    const usages = new Map<string, NonNullable<JobInfo['usage']>>()
    for (const [node, results] of await this.#gather('jobusage', {}, missing)) {
      for (const { id, cpu, memoryBytes } of results)
        usages.set(`${node}/${id}`, { cpu, memoryBytes })
    }
    return jobs.map((job) => {
      const usage = job.state === 'running' ? usages.get(`${job.node}/${job.id}`) : undefined
      return usage ? { ...job, usage } : job
    })
  }

  /** Output of a job or, with `body`, its input. Throws when the job never started on a node. */
  async jobStream(id: string, path: string, body?: Readable): Promise<StreamAnswer> {
    const { node, state } = await this.ask('job', { id })
    if (node === null) {
      const why = state === 'queued' ? 'is queued and has no output yet' : 'never started'
      throw new AriesError('ARIES_E_NO_TARGET', `job ${id} ${why}`)
    }
    return this.#peers.stream(node, path, body)
  }

  #mustBeCommand(name: string): void {
    const config = this.#init.config()
    const known = [...(config.commands?.keys() ?? []), ...scheduledCommands(config).keys()]
    if (known.includes(name)) return
    const words = `there is no command "${name.slice(0, 100)}"; the configuration has ${known.join(', ') || 'none'}`
    throw new AriesError('ARIES_E_BAD_REQUEST', words)
  }

  async #whyClosed(id: WorkerId): Promise<string> {
    if (!this.#init.config().classes.has(id.class)) return 'no route declares its class'
    // Nodes decide by the gossip they have received, so their answers can differ for a moment.
    const why = (await this.#gather('untaken', id)).find(([, answer]) => answer.why)?.[1].why
    return why === undefined ? 'it opens at its first request' : `no node takes it now (${why})`
  }

  /** Throws if the node cannot be reached. Used before calls with long timeouts. */
  #mustBeReachable(node: string): void {
    const state = this.#membership.members().find(({ id }) => id === node)?.state
    if (state !== 'unreachable' && state !== 'left') return
    throw new AriesError('ARIES_E_NODE_UNREACHABLE', `node ${node} is ${state}`)
  }

  #anyNode(except?: string): string {
    const members = this.#membership.members().filter((m) => m.role === 'node' && m.id !== except)
    const self = members.find((m) => m.id === this.#membership.selfId)
    const alive = members.filter((m) => m.state === 'alive')
    // A node without an incarnation may have no store, or one that is not the cluster's.
    const registered = alive.filter((m) => m.meta.incarnation !== 0)
    // A drained node may be sick.
    const isTrusted = ({ meta }: KnownMember): boolean => !meta.draining && !meta.sickness
    const node = self ?? registered.find(isTrusted) ?? registered[0] ?? alive[0]
    if (node) return node.id
    const words = except === undefined ? 'no node is alive' : `no node but ${except} is alive`
    throw new AriesError('ARIES_E_NODE_UNREACHABLE', words)
  }

  #present(): KnownMember[] {
    return this.#membership.members().filter((m) => m.role === 'node' && m.boot !== 0 && isSeen(m))
  }

  /** These nodes are not asked, but may still run behind a partition. */
  #addUnreachable(missing: Set<string>): void {
    for (const { id, role, boot, state } of this.#membership.members()) {
      if (role === 'node' && boot !== 0 && state === 'unreachable') missing.add(id)
    }
  }

  /** Calls all `nodes` in parallel and returns the answers that arrive in time. */
  async #gather<N extends keyof NodeCalls>(
    name: N,
    params: NodeCalls[N]['params'],
    missing = new Set<string>(),
    nodes: readonly Pick<KnownMember, 'id'>[] = this.#present(),
    timeoutMs = GATHER_TIMEOUT_MS,
  ): Promise<[node: string, answer: NodeCalls[N]['result']][]> {
    this.#addUnreachable(missing)
    const answers = await Promise.allSettled(
      nodes.map(
        async (m): Promise<[string, NodeCalls[N]['result']]> => [
          m.id,
          await this.#peers.call(m.id, name, params, { timeoutMs }),
        ],
      ),
    )
    for (const [i, { id }] of nodes.entries())
      if (answers[i]!.status === 'rejected') missing.add(id)
    return answers.flatMap((answer) => (answer.status === 'fulfilled' ? [answer.value] : []))
  }
}
