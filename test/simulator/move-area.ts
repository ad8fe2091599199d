/**
 * Simulates moves and failovers in a whole cluster. The nodes, hosts and fronts are the production
 * classes. Time, randomness, TCP and processes below them are virtual (`runtime/`); the store and
 * gossip are models (`cluster/`). One third of the seeds has no faults, and nothing may fail. One
 * third aims a single fault at a numbered step of a move. The rest has many random faults.
 */

import { VirtualClock } from '../../src/base/virtual-clock.ts'
import { type Random, randomInt, sample, seededRandom } from '../../src/base/world.ts'
import { WAKE_AHEAD_MS } from '../../src/store/released.ts'
import type { SeedResult, SimArea } from './area.ts'
import { Checks, type Invariant } from './cluster/checks.ts'
import { CLASS, Cluster, LEASE_MS } from './cluster/cluster.ts'
import { FAULT_KINDS, type FaultKind, Faults } from './cluster/faults.ts'
import Ledger, { LARGE_KEY, MORTAL_KEY } from './cluster/ledger.ts'
import { SCHEMA } from './cluster/ledger-tables.ts'
import { Requests } from './cluster/requests.ts'
import { Runs } from './cluster/runs.ts'
import { SCRIPTS, type Script, type Stage } from './cluster/scripts.ts'
import { Sessions } from './cluster/sessions.ts'
import { STORE_MACHINE } from './cluster/store.ts'
import { useDisk } from './runtime/disk.ts'
import { installRuntime } from './runtime/install.ts'
import { settle } from './runtime/time.ts'
import { Trace } from './trace.ts'

const KEYS = ['small', LARGE_KEY, MORTAL_KEY]
/** A deletion closes sessions, so the mortal worker has none. */
const SESSION_KEYS = [KEYS[0]!, LARGE_KEY]
const ALARMS = [undefined, 'a', 'b']
const NODES = 3
const FRONTS = 2
const CLIENTS = 3
const BOOT_MS = 60
const LOAD_MS = 600
const LOAD_MS_QUICK = 600
/** Everything must have settled this long after the last fault. */
/** Long enough for several rounds of releases, and for alarms of released workers. */
const RELEASE_LOAD_MS = 2_000
const OUTAGE_LOAD_MS = 7 * LEASE_MS
/** Its seeds are long, so all events are this many times rarer. */
const OUTAGE_PACE = 5
/** A machine becomes sick when the nodes are warm. The full load lasts until a node whose moves fail has given up. */
const SICK = { afterMs: 4_500, namedMsMax: 15_000, loadMs: 5_500, workers: 24, pace: 4 }
/** Its pause, if no probe passes, and the probation. */
const RETURN_MS_MAX = 160_000
/** What members log when their verdict changes, by the name of its count. */
const VERDICT_LINES = {
  named: 'this node is sick: its work',
  left: 'this sick node leaves service',
  resigned: 'its workers could not be moved away',
  returned: 'this sick node gets a little work',
}
/** After this time, the scan for overdue alarms steps in. Without a fault it is not needed. */
const ALARM_DELAY_MS_MAX = 1_000
const REST_MS_MAX = 16_000
const LOOK_MS = 100
const LOOK_MS_MAX = 3_000
const REQUEST_EVERY_MS = 18
const CALL_EVERY_MS = 25
const NEWCOMER_EVERY_MS = 70
const MESSAGE_EVERY_MS = 25
const MOVE_EVERY_MS = 90
const STORM_EVERY_MS = 130
/** Longer than the time limit of a turn. */
const LINGER_MS = 700
/** Longer than all timeouts of a move together. */
const MOVE_MS_MAX = 12_000
/** An aimed fault strikes after at most this many steps. */
const STEPS_MAX = 24
const TRACE_LINES = 100

type Weather = 'quiet' | 'aimed' | 'stormy'

export const moveArea: SimArea = {
  name: 'move',
  about: 'moves and failovers: real nodes, hosts and fronts under every fault, aimed and at random',
  async runSeed(seed, { quick }): Promise<SeedResult> {
    installRuntime()
    return new MoveRun(seed, quick ? LOAD_MS_QUICK : LOAD_MS).run()
  },
}

export const releaseArea: SimArea = {
  name: 'release',
  about:
    'the same with workers that sleep and are released between requests, alarms, moves and crashes',
  async runSeed(seed): Promise<SeedResult> {
    installRuntime()
    return new MoveRun(seed, RELEASE_LOAD_MS, { sleeps: true }).run()
  },
}

export const outageArea: SimArea = {
  name: 'outage',
  about:
    'the cluster of `move` twice without its store, with every kind of event, among all other faults',
  async runSeed(seed): Promise<SeedResult> {
    installRuntime()
    return new MoveRun(seed, OUTAGE_LOAD_MS, { hasOutage: true }).run()
  },
}

export const forceArea: SimArea = {
  name: 'force',
  about: 'the cluster of `move`, in which an operator drains a half-reachable node by force',
  async runSeed(seed): Promise<SeedResult> {
    installRuntime()
    // Requests fail in a forced drain, so no seed is quiet.
    const weather = seed % 3 === 2 ? 'stormy' : 'aimed'
    return new MoveRun(seed, OUTAGE_LOAD_MS / 2, { weather }).withForcedDrain().run()
  },
}

export const leaveArea: SimArea = {
  name: 'leave',
  about: 'the cluster of `move` with slow and lossy links, so that nodes leave service and return',
  async runSeed(seed): Promise<SeedResult> {
    installRuntime()
    const weather = seed % 3 === 2 ? 'stormy' : 'aimed'
    const sickness = seed % 7 === 0 ? 'returns' : 'undrained'
    return new MoveRun(seed, SICK.loadMs, { weather, sickness }).run()
  },
}

export const scriptedAreas = Object.entries(SCRIPTS).map(
  ([name, script]): SimArea => ({
    name,
    about: 'the cluster of `release` in one scripted order of events',
    async runSeed(seed): Promise<SeedResult> {
      installRuntime()
      return new MoveRun(seed, 0, { sleeps: true, script }).run()
    },
  }),
)

interface RunOptions {
  readonly sleeps?: boolean
  readonly hasOutage?: boolean
  readonly script?: Script
  /** Default: by the seed. */
  readonly weather?: Weather
  /** A machine becomes sick. After the repair it `returns` by itself, which takes long, or is `undrained`. */
  readonly sickness?: 'returns' | 'undrained'
}

class MoveRun {
  /** It takes the place of the random load and faults. */
  readonly #script: Script | undefined
  #onTraced: ((line: string) => void) | undefined
  /** Whether workers sleep and are released. */
  readonly #sleeps: boolean
  readonly #hasOutage: boolean
  readonly #sickness: RunOptions['sickness']
  readonly #verdicts: Record<string, number> = {}
  #releases = 0
  #drains = 0
  #forcedDrains = 0
  readonly #clock = new VirtualClock()
  readonly #trace: Trace
  readonly #random: Random
  readonly #weather: Weather
  readonly #loadMs: number
  readonly #cluster: Cluster
  readonly #checks: Checks
  readonly #requests: Requests
  readonly #sessions: Sessions
  readonly #faults: Faults
  readonly #runs: Runs
  readonly #moving = new Map<number, { key: string; beganMs: number }>()
  /** Those that the clients know by now. */
  readonly #keys = [...KEYS]
  /** How often a host has tried to claim a new worker by itself. */
  #claims = 0
  #moves = 0
  #moved = 0
  #steps = 0
  #strikeAt = Number.POSITIVE_INFINITY
  /** The problems found by the last check of the directory. */
  #unrest: readonly string[] = ['nothing came to rest']
  #aim: { kind: FaultKind; at: string; other: string } | undefined

  constructor(
    seed: number,
    loadMs: number,
    { sleeps = false, hasOutage = false, script, weather, sickness }: RunOptions = {},
  ) {
    this.#sickness = sickness
    this.#hasOutage = hasOutage
    this.#script = script
    this.#sleeps = sleeps
    const clock = this.#clock
    const random = seededRandom(seed)
    this.#random = random
    this.#loadMs = loadMs
    this.#trace = new Trace(TRACE_LINES)
    this.#weather =
      weather ?? (script ? 'aimed' : (['quiet', 'aimed', 'stormy'] as const)[seed % 3]!)
    Ledger.sessions = script || seed % 2 === 0 ? 'durable' : undefined
    Ledger.schema = seed % 4 < 2 ? SCHEMA : undefined
    useDisk({ isShared: seed % 8 < 4 })
    const say = (text: string): void => {
      for (const [name, line] of sickness ? Object.entries(VERDICT_LINES) : []) {
        if (text.includes(line)) this.#verdicts[name] = 1
      }
      this.#step(text, false, true)
    }
    this.#checks = new Checks(
      { clock },
      {
        // The idle workers of a crashed node are taken over by the last reads, which wait for all alarms.
        disturbed: (node) => this.#faults.disturbed(node, sleeps ? WAKE_AHEAD_MS + loadMs : 0),
        onViolation: () => this.#trace.keep(),
      },
    )
    const checks = this.#checks
    const cluster = new Cluster(
      {
        clock,
        random,
        say,
        watcher: {
          claimed: (request, before, epoch) => {
            say(`store: ${request.id.key} is ${request.node}'s, epoch ${epoch} (${request.mode})`)
            checks.claimed(request, before, epoch)
          },
          committed: (node, record, sections) => checks.committed(node, record, sections),
          ended: (node, record, sections) => {
            say(`store: ${record.id.key} is no more, after epoch ${record.epoch}`)
            checks.ended(node, record, sections)
          },
          released: (id, epoch) => {
            say(`store: ${id.key} is released, epoch ${epoch}`)
            this.#releases++
            checks.released(id, epoch)
          },
          registered: (node, incarnation) => say(`store: ${node} has incarnation ${incarnation}`),
          evicted: (node, incarnation) => say(`store: ${node}/${incarnation} is over`),
          step: (what) => {
            if (/\/host asks claim \(takeover\)/.test(what)) this.#claims++
            if (what.endsWith('asks release')) this.#raceRelease(what.split(' ')[0]!)
            this.#step(what, what.includes('claim'), !/renew|due/.test(what))
          },
        },
      },
      {
        nodes: NODES,
        fronts: FRONTS,
        processes: script ? 1 : [1, 1, 1, 2, 3][seed % 5]!,
        standby: random.next() < 0.4 && !sleeps ? 1 : 0,
        sleepAfterMs: sleeps ? 5 + randomInt(random, 60) : undefined,
        hasAllEvents: hasOutage,
        // In every weather, and with every number of processes.
        finishTimeoutMs: !script && seed % 7 < 2 ? 1_000 : undefined,
      },
    )
    this.#cluster = cluster
    cluster.tcp.onPiece = (from, to, bytes) => {
      const isMove = from.name.endsWith('/host') && to.name.endsWith('/host')
      this.#step(`${from.name} > ${to.name}: ${bytes} bytes`, isMove, isMove)
    }
    this.#faults = new Faults({ clock, random, cluster, say })
    const { client, store } = cluster
    const isQuiet = this.#weather === 'quiet'
    const cleanStop = (): number | undefined =>
      isQuiet && store.isStopped ? store.outage : undefined
    this.#requests = new Requests(
      { clock, random, checks, client, say, cleanStop },
      { fronts: FRONTS },
    )
    this.#runs = new Runs(checks, store, isQuiet)
    Ledger.onRun = this.#runs.note
    Ledger.onErrand = this.#requests.onErrand
    this.#sessions = new Sessions(
      { random, checks, client, say },
      { clients: CLIENTS, keys: SESSION_KEYS, fronts: FRONTS },
    )
  }

  /** The first outage is longer than a lease. The second may begin before the first is made up for. */
  #planOutages(): void {
    const random = this.#random
    if (this.#weather !== 'quiet') this.#faults.disturbAlways()
    const fromMs = (0.5 + random.next() / 2) * LEASE_MS
    const untilMs = fromMs + (1 + 1.5 * random.next()) * LEASE_MS
    this.#planOutage(fromMs, untilMs)
    const againMs = untilMs + 1 + random.next() ** 2 * LEASE_MS
    this.#planOutage(againMs, againMs + 2 * random.next() * LEASE_MS)
  }

  #planOutage(fromMs: number, untilMs: number): void {
    const { store } = this.#cluster
    const random = this.#random
    const how = (['crash', 'stick', 'stop', 'stop'] as const)[randomInt(random, 4)]!
    this.#clock.after(fromMs, () => store[how]())
    this.#clock.after(untilMs, () => store.up())
    // Evictions and renewals race when the store returns.
    if (this.#weather === 'aimed')
      this.#clock.after(untilMs - random.next() * 800, () => this.#storm())
  }

  withForcedDrain(): this {
    const cluster = this.#cluster
    const random = this.#random
    this.#faults.disturbAlways()
    this.#clock.after(BOOT_MS + (0.1 + random.next() / 2) * LEASE_MS, () => {
      const node = cluster.store.owner({ class: CLASS, key: KEYS[0]! })?.node ?? cluster.nodes[0]!
      const by = cluster.nodes.find((other) => other !== node)!
      // One front still reaches the node, and reads from it for as long as it answers.
      for (const other of [by, cluster.fronts[0]!, STORE_MACHINE]) {
        if (random.next() < 0.6) cluster.tcp.cut(other, node)
      }
      void cluster.call(by, async ({ peers }) => {
        await peers.call(by, 'forcedrain', { node })
        this.#forcedDrains++
      })
    })
    return this
  }

  async run(): Promise<SeedResult> {
    for (const id of [...this.#cluster.nodes, ...this.#cluster.fronts]) this.#cluster.boot(id)
    await this.#until(BOOT_MS)
    this.#cloud()
    await (this.#script ? this.#play(this.#script) : this.#load())
    this.#faults.heal()
    if (this.#sickness) await this.#awaitReturn()
    await this.#rest()
    const result = {
      violations: this.#checks.violations,
      stats: this.#stats(),
      traceHash: this.#trace.hash(),
      trace: this.#trace.kept,
    }
    this.#cluster.destroy()
    await settle()
    return result
  }

  async #load(): Promise<void> {
    if (this.#sickness) await this.#sicken()
    const endMs = this.#clock.nowMs() + this.#loadMs
    const pace = this.#hasOutage ? OUTAGE_PACE : this.#sickness ? SICK.pace : 1
    this.#every(pace * REQUEST_EVERY_MS, endMs, () => this.#request())
    this.#every(pace * NEWCOMER_EVERY_MS, endMs, () => this.#newcomer())
    this.#every(pace * MESSAGE_EVERY_MS, endMs, () => this.#session())
    this.#every(pace * MOVE_EVERY_MS, endMs, () => this.#move())
    if (this.#hasOutage) {
      this.#planOutages()
      this.#every(pace * CALL_EVERY_MS, endMs, () => {
        this.#requests.call(this.#random.next() < 0.5 ? this.#anyKey() : undefined)
      })
    }
    if (this.#weather === 'stormy') this.#every(pace * STORM_EVERY_MS, endMs, () => this.#storm())
    if (this.#weather !== 'quiet') {
      this.#clock.after(0.3 * this.#loadMs, () => this.#sessions.connectAll())
      // Late, so that most moves meet only their own faults.
      this.#clock.after(0.9 * this.#loadMs, () => this.#strikeSessions())
    }
    await this.#until(endMs)
  }

  /** A light load runs until a node is named, so that the full load and its faults meet the node as it leaves. */
  async #sicken(): Promise<void> {
    const random = this.#random
    const { store, nodes, fronts } = this.#cluster
    const untilMs = this.#clock.nowMs() + SICK.namedMsMax
    this.#faults.disturbAlways()
    // Members are compared by their workers, so each node needs several.
    for (let i = 0; i < SICK.workers; i++) this.#newcomer()
    this.#clock.after(SICK.afterMs, () => {
      this.#sessions.connectAll()
      this.#faults.sicken(store.owner({ class: CLASS, key: KEYS[0]! })?.node ?? nodes[0]!)
      if (random.next() < 0.25) this.#faults.sicken(sample(random, [...nodes, ...fronts], 1)[0]!)
    })
    if (this.#weather === 'stormy')
      this.#clock.after(2 * random.next() * SICK.afterMs, () => this.#storm())
    while (Object.keys(this.#verdicts).length === 0 && this.#clock.nowMs() < untilMs) {
      const isSick = this.#faults.count > 0
      this.#requests.change(sample(random, this.#keys, 1)[0]!, false, {})
      await this.#until(this.#clock.nowMs() + (isSick ? 3 : 15) * REQUEST_EVERY_MS)
    }
    // Reads are what the store does not fence.
    const endMs = this.#clock.nowMs() + this.#loadMs
    this.#every(2 * REQUEST_EVERY_MS, endMs, () => void this.#requests.read(this.#anyKey()))
  }

  async #awaitReturn(): Promise<void> {
    const { nodes, gossip } = this.#cluster
    const sick = (): string[] => nodes.filter((id) => gossip.running.get(id)?.meta.sickness)
    const untilMs = this.#clock.nowMs() + RETURN_MS_MAX
    while (sick().length > 0 && this.#clock.nowMs() < untilMs) {
      for (const id of this.#sickness === 'undrained' ? sick() : []) {
        void this.#cluster.call(id, ({ peers }) => peers.call(id, 'undrain', {}))
      }
      this.#request()
      await this.#until(this.#clock.nowMs() + 3 * LOOK_MS)
    }
    for (const id of sick()) this.#checks.fail('I16', `${id} has not returned after the repair`)
  }

  async #play(script: Script): Promise<void> {
    const until: Stage['until'] = async (what, holds) => {
      const untilMs = this.#clock.nowMs() + REST_MS_MAX
      for (await settle(); !holds(); await settle()) {
        if (!this.#clock.step(untilMs)) throw new Error(`the script waited in vain: ${what}`)
      }
    }
    const finish: Stage['finish'] = (what, promise) => {
      let isOver = false
      void promise.then(() => {
        isOver = true
      })
      return until(what, () => isOver)
    }
    const untilTraced: Stage['untilTraced'] = (line) => {
      let isTraced = false
      this.#onTraced = (text) => {
        isTraced ||= line.test(text)
      }
      return until(line.source, () => isTraced)
    }
    const [cluster, requests, sessions] = [this.#cluster, this.#requests, this.#sessions]
    this.#faults.disturbAlways()
    for (const key of SESSION_KEYS) requests.change(key, true, {})
    sessions.connectAll()
    await until('the sessions are open', () => this.#isQuiet())
    const [checks, runs] = [this.#checks, this.#runs]
    await script({ cluster, checks, requests, runs, sessions, until, untilTraced, finish })
  }

  /** Crashes a host that has sessions, which faults at random places rarely do. Only durable sessions outlive that. */
  #strikeSessions(): void {
    // These seeds allow no close, and a second crash with the same message rightly closes a durable session.
    if (Ledger.sessions && this.#weather === 'aimed') return
    const [key] = this.#sessions.openKeys
    const owner = key && this.#cluster.store.owner({ class: CLASS, key })?.node
    if (owner) this.#faults.strike('crash of the host', owner, owner)
  }

  /** Chooses how unreliable the network and the store are in this seed. */
  #cloud(): void {
    const random = this.#random
    const chance = (most: number): number => (random.next() < 0.5 ? 0 : random.next() * most)
    const { tcp, store, gossip } = this.#cluster
    Object.assign(tcp.faults, { split: chance(0.3), late: chance(0.1), lateMs: 8 })
    store.faults.delayMsMax = 1 + random.next() * 6
    if (this.#weather !== 'stormy') return
    tcp.faults.cut = chance(0.004)
    store.faults.lostCalls = chance(0.02)
    store.faults.lostAnswers = chance(0.03)
    gossip.falseAlarms = chance(0.02)
    if (tcp.faults.cut > 0 || gossip.falseAlarms > 0) this.#faults.disturbAlways()
  }

  /** Records a small event. `counts`: it is part of a move, so a fault can be aimed at it. */
  #step(what: string, counts: boolean, isShown: boolean): void {
    this.#trace.add(`${this.#clock.nowMs().toFixed(2)} ${what}`, isShown)
    this.#onTraced?.(what)
    if (this.#moving.size === 0 || !counts) return
    this.#steps++
    if (this.#steps < this.#strikeAt) return
    this.#strikeAt = Number.POSITIVE_INFINITY
    const { kind, at, other } = this.#aim!
    // Deferred, so that the current code runs to its end first.
    this.#clock.after(0, () => this.#faults.strike(kind, at, other))
  }

  /** Requests, a move and perhaps a fault meet the release that the node has just sent to the store. */
  #raceRelease(node: string): void {
    if (this.#clock.nowMs() >= BOOT_MS + this.#loadMs) return
    const random = this.#random
    const { store, nodes } = this.#cluster
    const soon = (run: () => void): void => void this.#clock.after(random.next() * 4, run)
    for (const { id } of store.ownedBy(node, this.#keys.length, undefined)) {
      const what = random.next()
      if (what < 0.4) soon(() => this.#request(id.key))
      else if (what < 0.5) soon(() => this.#move(id.key))
    }
    if (this.#weather !== 'aimed' || random.next() < 0.8) return
    const kind = FAULT_KINDS[randomInt(random, FAULT_KINDS.length)]!
    soon(() => this.#faults.strike(kind, node, nodes.find((other) => other !== node)!))
  }

  #storm(): void {
    const kind = FAULT_KINDS[randomInt(this.#random, FAULT_KINDS.length)]!
    const { nodes } = this.#cluster
    const at = randomInt(this.#random, nodes.length)
    const by = 1 + randomInt(this.#random, nodes.length - 1)
    this.#faults.strike(kind, nodes[at]!, nodes[(at + by) % nodes.length]!)
  }

  /** The first requests to a worker, over one or both fronts. */
  #newcomer(): void {
    const random = this.#random
    const key = `new${this.#keys.length}`
    this.#keys.push(key)
    for (let i = 0; i <= randomInt(random, 3); i++) this.#request(key)
  }

  #request(key = this.#anyKey()): void {
    const random = this.#random
    const what = random.next()
    const keyed = random.next() < 0.5
    if (what < 0.35) void this.#requests.read(key)
    else if (what < 0.4) this.#requests.change(key, keyed, { throws: true })
    else if (what < 0.46) this.#requests.change(key, keyed, { slowMs: random.next() * 90 })
    else if (what < 0.56) {
      // Workers with earlier alarms are not released.
      const isLate = this.#sleeps && random.next() < 0.5
      const afterMs = isLate ? WAKE_AHEAD_MS + randomInt(random, RELEASE_LOAD_MS) : 0
      const alarmMs = afterMs + Math.floor(random.next() * 300)
      const alarm = ALARMS[randomInt(random, ALARMS.length)]
      this.#requests.change(key, keyed, { alarm, alarmMs })
      if (random.next() < 0.3) {
        const remove = (): void => this.#requests.change(key, keyed, { alarm, alarmMs: null })
        this.#clock.after(random.next() * alarmMs, remove)
      }
    } else if (what < 0.68 && key === MORTAL_KEY) {
      if (random.next() < 0.7) this.#requests.change(key, keyed, { deletes: true })
      else this.#delete(key)
    } else if (this.#weather !== 'quiet' && random.next() < 0.03) {
      this.#requests.change(key, false, { lingersMs: LINGER_MS })
    } else this.#requests.change(key, keyed, {})
  }

  /** Half of the time one of the first workers, which have sessions and are moved most. */
  #anyKey(): string {
    const keys = this.#random.next() < 0.5 ? KEYS : this.#keys
    return keys[randomInt(this.#random, keys.length)]!
  }

  /** An operator deletes a worker. */
  #delete(key: string): void {
    const by = this.#cluster.nodes[randomInt(this.#random, NODES)]!
    const deleted = this.#checks.deleting(key)
    void this.#cluster.call(by, async (node) => {
      await node.peers.call(by, 'delete', { class: CLASS, key })
      deleted()
    })
  }

  #session(): void {
    if (this.#random.next() < 0.1) this.#sessions.connectAll()
    else this.#sessions.act(true)
  }

  /** An operator moves a worker, or drains a node. */
  #move(key = this.#anyKey()): void {
    const random = this.#random
    const { nodes, store } = this.#cluster
    const owner = store.owner({ class: CLASS, key })?.node
    if (!owner || [...this.#moving.values()].some((move) => move.key === key)) return
    const others = nodes.filter((node) => node !== owner)
    const to = others[randomInt(random, others.length)]!
    const by = nodes[randomInt(random, nodes.length)]!
    const move = ++this.#moves
    if (move % 3 === 2 && this.#weather === 'aimed') this.#takeAim(owner, to)
    this.#moving.set(move, { key, beganMs: this.#clock.nowMs() })
    this.#trace.add(`${this.#clock.nowMs().toFixed(2)} move ${move}: ${key} from ${owner} to ${to}`)
    // A released worker needs a node that takes workers.
    // The end of a drain also ends a sickness.
    const drainShare = this.#sickness ? 0.02 : 0.15
    const drains = random.next() < drainShare && (!this.#sleeps || this.#drains < NODES - 1)
    if (drains) this.#drains++
    void this.#cluster
      .call(by, (node) =>
        drains
          ? node.peers.call(owner, 'drain', {}).then(() => node.peers.call(owner, 'undrain', {}))
          : node.peers.call(by, 'move', { class: CLASS, key, to }).then(() => {
              this.#moved++
            }),
      )
      .finally(() => {
        if (drains) this.#drains--
        this.#moveEnded(move)
      })
  }

  #takeAim(source: string, target: string): void {
    const random = this.#random
    const kind = FAULT_KINDS[randomInt(random, FAULT_KINDS.length)]!
    const [at, other] = random.next() < 0.5 ? [source, target] : [target, source]
    this.#aim = { kind, at, other }
    this.#steps = 0
    this.#strikeAt = 1 + randomInt(random, STEPS_MAX)
  }

  #moveEnded(move: number): void {
    const { beganMs } = this.#moving.get(move)!
    this.#moving.delete(move)
    const tookMs = this.#clock.nowMs() - beganMs
    if (tookMs > MOVE_MS_MAX) this.#checks.fail('I12', `move ${move} took ${tookMs} ms`)
  }

  // The end of the run: everything must settle.

  async #rest(): Promise<void> {
    const untilMs = this.#clock.nowMs() + REST_MS_MAX
    let probed = false
    while (this.#clock.nowMs() < untilMs && this.#checks.violations.length === 0) {
      await this.#until(this.#clock.nowMs() + LOOK_MS)
      this.#sessions.connectAll()
      if (!probed && this.#isQuiet()) {
        probed = true
        this.#sessions.sendAll()
      } else if (probed && this.#isQuiet()) {
        this.#unrest = await this.#directoryFaults()
        // A late failover may have happened during the check. Its sessions must reconnect first.
        if (this.#unrest.length === 0 && this.#isQuiet()) break
      }
    }
    this.#judge()
  }

  #isQuiet(): boolean {
    return (
      this.#requests.pending === 0 &&
      this.#moving.size === 0 &&
      this.#sessions.settled &&
      this.#checks.alarmsLeft().length === 0 &&
      this.#undelivered().length === 0
    )
  }

  /** After a crash, messages of the queue return only after a minute. */
  #undelivered(): number[] {
    if (this.#weather !== 'quiet') return []
    return this.#requests.queued.filter((id) => !this.#runs.has('queue', id))
  }

  /** Checks which nodes respond and which workers they have open. Returns the problems. */
  async #directoryFaults(): Promise<string[]> {
    const { nodes, fronts, store } = this.#cluster
    const asked = this.#keys.flatMap((key) =>
      fronts.map((_, front) => this.#requests.read(key, front)),
    )
    const answered = (await this.#pump(Promise.all(asked), LOOK_MS_MAX)) ?? []
    const open = (await this.#pump(this.#cluster.openWorkers(), LOOK_MS_MAX)) ?? new Map()
    const faults = this.#cluster.starting.map((id) => `${id} has not started`)
    for (const [i, key] of this.#keys.entries()) {
      const owner = store.owner({ class: CLASS, key })
      // It may have been released since its responses, or deleted for having no state.
      const isUnowned = this.#sleeps && !owner?.node
      if (!owner?.ownerActive && !isUnowned) faults.push(`${key} has no living owner`)
      for (const [front, id] of fronts.entries()) {
        const node = answered[i * fronts.length + front]
        if (isUnowned ? node === undefined : node !== owner?.node)
          faults.push(`${key} was answered by ${node} over ${id}`)
      }
      for (const id of nodes) {
        const { epoch, cannotMove } = open.get(id)?.get(key) ?? {}
        if (cannotMove) faults.push(`${key} on ${id} is left of a move: ${cannotMove}`)
        const shouldBe = id === owner?.node ? owner.epoch : undefined
        if (epoch !== shouldBe)
          faults.push(`${key} is open on ${id} under ${epoch}, not ${shouldBe}`)
      }
    }
    return faults
  }

  #judge(): void {
    const checks = this.#checks
    if (checks.violations.length > 0) return
    for (const { key } of this.#moving.values()) checks.fail('I12', `a move of ${key} has no end`)
    for (const alarm of checks.alarmsLeft()) checks.fail('I8', `${alarm} did not ring`)
    for (const what of this.#sessions.unsettled()) checks.fail('I9', `${what}, at rest`)
    for (const id of this.#undelivered()) checks.fail('I6', `the queue has kept message ${id}`)
    this.#requests.atRest()
    if (checks.violations.length > 0) return
    for (const fault of this.#unrest) {
      checks.fail(invariantOf(fault), fault)
    }
    const { closes } = this.#sessions
    if (Ledger.sessions && this.#weather === 'aimed' && !this.#faults.hasHitFront && closes > 0) {
      checks.fail('I9', 'a durable session was closed, and no front had failed')
    }
    if (this.#weather !== 'quiet') return
    if (this.#hasOutage) {
      if (closes > 0) checks.fail('I9', 'a session was closed, and only the store was away')
      return
    }
    if (this.#requests.counts.failed > 0) checks.fail('I6', 'a request failed, nothing happened')
    const { alarmDelayMsMax: delayMs } = checks
    if (delayMs >= ALARM_DELAY_MS_MAX) checks.fail('I8', `an alarm was ${delayMs} ms late`)
    if (closes > 0) checks.fail('I9', 'a session was closed, nothing happened')
  }

  #stats(): Record<string, number> {
    const { connections, cut } = this.#cluster.tcp.stats
    return {
      ...this.#requests.counts,
      ...this.#runs.counts,
      turns: this.#checks.turns,
      alarms: this.#checks.alarms,
      deletions: this.#checks.deletions,
      sessions: this.#sessions.lives,
      closes: this.#sessions.closes,
      claims: this.#claims,
      ...(this.#sleeps && { releases: this.#releases }),
      ...this.#verdicts,
      moves: this.#moves,
      forcedDrains: this.#forcedDrains,
      moved: this.#moved,
      faults: this.#faults.count,
      connections,
      cut,
      virtualMs: this.#clock.nowMs(),
    }
  }

  /** Advances the virtual time until the promise is settled. */
  async #pump<T>(promise: Promise<T>, limitMs: number): Promise<T | undefined> {
    let result: T | undefined
    let over = false
    promise.then(
      (value) => {
        result = value
        over = true
      },
      () => {
        over = true
      },
    )
    const untilMs = this.#clock.nowMs() + limitMs
    while (!over && this.#clock.nowMs() < untilMs) await this.#until(this.#clock.nowMs() + 2)
    return result
  }

  async #until(untilMs: number): Promise<void> {
    await settle()
    while (this.#clock.step(untilMs)) await settle()
    this.#clock.runUntil(untilMs)
  }

  #every(intervalMs: number, endMs: number, run: () => void): void {
    this.#clock.after(intervalMs * (0.5 + this.#random.next()), () => {
      if (this.#clock.nowMs() >= endMs) return
      run()
      this.#every(intervalMs, endMs, run)
    })
  }
}

function invariantOf(fault: string): Invariant {
  if (/no living owner|not started/.test(fault)) return 'I16'
  return fault.includes('left of a move') ? 'I13' : 'I14'
}
