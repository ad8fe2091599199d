/** The production deploys and trials of a node, on models of its processes and workers. */

import { setTimeout as sleep } from 'node:timers/promises'
import { realWorld } from '../../../src/base/world.ts'
import type { Config } from '../../../src/config/schema.ts'
import type { TrialPool } from '../../../src/gossip/types.ts'
import type { NodeCode } from '../../../src/member/release-follower.ts'
import type { Copies } from '../../../src/node/commands/copies.ts'
import { Deploy } from '../../../src/node/deploy/deploy.ts'
import { FailedTurns } from '../../../src/node/deploy/failed-turns.ts'
import { SlowTurnHistory } from '../../../src/node/deploy/hanging.ts'
import { NewerCode } from '../../../src/node/deploy/newer-code.ts'
import { Runs } from '../../../src/node/deploy/runs.ts'
import { GenerationReleases } from '../../../src/node/processes/generation-releases.ts'
import type { Follower } from '../../../src/releases/machine/follower.ts'
import type { VirtualProcess } from '../runtime/process.ts'
import type { Release } from './catalog.ts'
import { copiesOf } from './clock.ts'
import type { Disk } from './disk.ts'
import { Jobs } from './jobs.ts'
import { Hosts, Pools, type Process } from './processes.ts'
import { Workers } from './workers.ts'
import type { PushWorld } from './world.ts'

/** What a node needs of its member. */
interface Member {
  readonly id: string
  readonly boot: number
  readonly process: VirtualProcess
  readonly config: Config | undefined
  readonly follower: Follower
  readonly machine: { readonly disk: Disk; readonly lacksSecret: boolean }
  readonly peers: unknown
  readonly log: unknown
  gossiped(): unknown
  refresh(): Promise<void>
}

export class Node {
  readonly hosts: Hosts
  readonly pools: Pools
  readonly workers: Workers
  readonly copies: Copies
  readonly deploy: Deploy
  readonly runs: Runs
  /** What it gossips. */
  announced: { deploying?: string; trialPool?: TrialPool } = {}
  readonly #world: PushWorld
  readonly #member: Member
  readonly #newerCode: NewerCode
  readonly #jobs: Jobs
  readonly #releases = new GenerationReleases()

  constructor(world: PushWorld, member: Member) {
    this.#world = world
    this.#member = member
    const node = member.id
    const config = () => member.config!
    this.#releases.pin(1, config())
    const workers = new Workers(world, node, member.boot, () => this.hosts)
    const init = { load: (each: number) => this.#load(each), first: this.#releaseOf(1) }
    const hosts = new Hosts({ ...init, onEnd: (host) => workers.onHostEnded(host) })
    const pools = new Pools({ ...init, onEnd: () => undefined })
    hosts.acceptedRelease = () => this.#releaseOf(hosts.generation)
    this.copies = copiesOf(world, member)
    const hasStoreTrouble = (): boolean => workers.hasStoreTrouble
    const parts = {
      hosts,
      pools,
      copies: this.copies,
      open: workers,
      mover: workers,
      ownership: workers,
      store: { workers: workers.listed.bind(workers) },
      images: { releases: this.#releases, bundle: nothing, settle: nothing, read: nothing },
      releases: { finish: nothing },
      waits: { begin: nothing },
      pacing: { isBusy: () => node !== 'n2', isOn: () => true },
      failedTurns: new FailedTurns(realWorld.clock),
      slowTurns: new SlowTurnHistory(),
      migrations: () => member.follower.migrations,
      departures: () => workers.counts.done,
      hasStoreTrouble,
      member: {
        announce: (state: Node['announced']) => {
          this.announced = state
        },
        gossip: { members: () => member.gossiped() },
      },
      peers: member.peers,
      log: member.log,
      world: realWorld,
    }
    const newerCode = new NewerCode(parts as never, config)
    workers.hostWithNewerCode = (id) => newerCode.hostFor(id) as Promise<never>
    const deploy = new Deploy({ ...parts, newerCode } as never, { node, config })
    const readFiles = () => member.refresh()
    const runsInit = { node, config, readFiles, hasStoreTrouble, isWaiting: () => false }
    this.runs = new Runs({ ...parts, deploy } as never, runsInit)
    this.hosts = hosts
    this.pools = pools
    this.workers = workers
    this.deploy = deploy
    this.#newerCode = newerCode
    this.#jobs = new Jobs(world, node)
    setInterval(() => this.#round(), 1_000)
  }

  /** The pools to which fronts send tasks. */
  get servingPools(): Process[] {
    const onTrial = this.announced.trialPool && this.pools.all.findLast(({ isUsable }) => isUsable)
    const current = this.announced.trialPool?.percent === 100 ? undefined : this.pools.current
    return [current, onTrial].filter((pool) => pool !== undefined)
  }

  onConfig(): void {
    this.copies.round()
    const running = [this.hosts, ...this.hosts.all, ...this.pools.all]
    this.#releases.follow(
      this.#member.config!,
      running.map(({ generation }) => generation),
    )
  }

  /** See `Node.code`. */
  code(): NodeCode {
    const { hosts, pools, deploy, runs } = this
    const modules = this.#releases.codeOf(hosts.generation)
    return {
      release: modules?.codeRelease,
      modules,
      inUse: [...hosts.all, ...pools.all].map(({ release }) => release.name),
      isDeploying: runs.isBusy,
      hasStranded: deploy.stranded.length > 0 && this.#newerCode.generations.length === 0,
      jobFolders: [],
      pushJobs: this.#jobs.ofPushes,
      cancel: () => void runs.cancel(),
      giveWay: () => runs.giveWay(),
    }
  }

  #releaseOf(generation: number): Release {
    return this.#world.catalog.get(this.#releases.codeOf(generation)?.codeRelease)
  }

  async #load(generation: number): Promise<Release> {
    const release = this.#releaseOf(generation)
    const { disk, lacksSecret } = this.#member.machine
    await sleep(200 + this.#world.random.next() * 1_000)
    disk.mustHave(release.name)
    if (lacksSecret) throw new Error('the code does not load')
    return release
  }

  /** Crashes the bad code that is on trial, and has the node notice an outage of the store. */
  #round(): void {
    const { hosts, pools, workers } = this
    void workers.atStore(nothing).catch(nothing)
    const run = this.runs.infos.at(-1)
    if (!run?.durationMs || run.isOver) return
    const isBad = (fault: string) => (each: Process) =>
      each.release.fault === fault && each.generation > hosts.generation
    const host = hosts.all.filter(isBad('host')).find((each) => workers.openIn(each).length > 0)
    const hasRoutes = (each: Process): boolean =>
      [...this.#world.machines.values()].some(
        ({ role, member }) => role === 'front' && member?.config?.release === each.release.name,
      )
    const pool =
      this.announced.trialPool &&
      (pools.all.find(isBad('pool')) ?? pools.all.filter(isBad('late')).find(hasRoutes))
    ;(host ?? pool)?.crash()
  }
}

function nothing(): undefined {
  return undefined
}
