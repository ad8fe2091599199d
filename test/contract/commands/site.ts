/** Machines with networks of their own that accept releases. Call `inOwnNetwork` first. */
import { execFileSync } from 'node:child_process'
import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { stringify } from 'yaml'
import { aries, type Outcome } from '../../helpers/aries.ts'
import { withHeuristics } from '../../helpers/cluster.ts'
import { Machines, STORE_ADDRESS, SWITCH_SUBNET } from '../../helpers/machines.ts'
import { startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import { Fleet, KEY, PATIENCE_MS } from '../releases/fleet.ts'
import type { Copy } from './shop.ts'

/** The `ports` of each node. */
export const PORTS = { first: 7400, last: 7431 }
/** As under the shipped units, nobody may write into a release. */
const WITHOUT_PRIVILEGES = ['setpriv', '--inh-caps=-all', '--bounding-set=-all']

export interface Member {
  readonly id: string
  readonly pid: number
  readonly copies?: Omit<Copy, 'node'>[]
  readonly processes?: { role: string; pid: number; port: number }[]
}

interface Members {
  /** The members of each machine, with at most one front and one node. */
  readonly layout: readonly (readonly string[])[]
  readonly env: Record<string, string>
}

export class Site {
  readonly fleet: Fleet
  readonly machines: Machines
  readonly #store: string
  readonly #members: Members
  readonly #dead = new Set<number>()

  private constructor(fleet: Fleet, machines: Machines, store: string, members: Members) {
    this.#members = members
    this.fleet = fleet
    this.machines = machines
    this.#store = store
  }

  static async open(
    t: ConstructorParameters<typeof Fleet>[0],
    layout: Members['layout'],
    env: Record<string, string> = {},
  ): Promise<Site> {
    const machines = await Machines.start(layout.length)
    const postgres = await startPostgres({ at: { host: STORE_ADDRESS, from: SWITCH_SUBNET } })
    t.teardown(async () => {
      await postgres.stop()
      await machines.stop()
    })
    return Site.on(t, machines, postgres.url, { layout, env })
  }

  /** With machines and a store that exist. */
  static async on(
    t: ConstructorParameters<typeof Fleet>[0],
    machines: Machines,
    store: string,
    { layout, env }: Members,
  ): Promise<Site> {
    const fleet = new Fleet(t)
    const members = layout.flatMap((ids, i) =>
      ids.map((id) => ({ id, host: machines.address(i), isFront: id.startsWith('f') })),
    )
    const ports = `${PORTS.first}-${PORTS.last}`
    const cluster = stringify({
      cluster: 'site',
      epoch: 1,
      fronts: members.flatMap(({ id, host, isFront }) =>
        isFront ? { id, host, gossip: 7100, admin: 7300 } : [],
      ),
      nodes: members.flatMap(({ id, host, isFront }) =>
        isFront ? [] : { id, host, gossip: 7101, data: 7201, admin: 7301, ports },
      ),
    })
    fleet.write({ 'config/cluster.yaml': cluster })
    for (const i of layout.keys()) {
      fleet.setUp(`m${i}`, {
        'aries.yaml': `keyFile: ./key\nencryption: required\nreleases: { folder: ../var }\nstore: ${store}\n`,
        'cluster.yaml': cluster,
        key: `${KEY}\n`,
      })
      chmodSync(join(fleet.root, `m${i}/etc/key`), 0o600)
    }
    const site = new Site(fleet, machines, store, { layout, env })
    await Promise.all(layout.map((_, i) => site.boot(i)))
    return site
  }

  /** Starts the members of a machine. */
  async boot(i: number): Promise<void> {
    const { fleet, machines } = this
    const { layout, env } = this.#members
    const wrapper = [...machines.on(i), ...WITHOUT_PRIVILEGES]
    machines.mend(i)
    await Promise.all(
      layout[i]!.map((id) => {
        const isFront = id.startsWith('f')
        const admin = `${machines.address(i)}:${isFront ? 7300 : 7301}`
        return fleet.start(`m${i}`, id, admin, env, wrapper, isFront ? ['--supervise'] : [])
      }),
    )
    this.#dead.delete(i)
  }

  /** The machine closes none of its connections. */
  async cutPower(i: number): Promise<void> {
    this.#dead.add(i)
    this.machines.cut(i)
    await this.fleet.cutPower(...this.#members.layout[i]!)
  }

  /** The address of the first machine. */
  get host(): string {
    return this.machines.address(0)
  }

  get key(): string {
    return readFileSync(join(this.fleet.root, 'm0/etc/key'), 'utf8').trim()
  }

  configure(settings: Record<string, unknown>, heuristics: 'none' | 'all' = 'none'): void {
    const all = {
      // A release must not have the password, so the machines replace this setting.
      store: this.#store.replace(/:[^:@]*@/, '@'),
      gossip: { preset: 'lan' },
      front: { shards: 1, shedLagMs: '1m', connectTimeoutMs: '1m' },
      host: { spare: false, leaseMs: '10s' },
      pool: { threads: 1 },
      ...settings,
    }
    this.fleet.write({ 'config/aries.yaml': stringify(withHeuristics(heuristics, all)) })
  }

  /** For so long, nothing reaches the store. */
  async withoutStore(ms: number): Promise<void> {
    const address = (verb: string) =>
      execFileSync('ip', ['address', verb, `${STORE_ADDRESS}/24`, 'dev', 'switch'])
    address('delete')
    await sleep(ms)
    address('add')
  }

  /** Runs a command as the operator of the first machine that runs. */
  aries(...args: string[]): Promise<Outcome> {
    const i = this.#members.layout.findIndex((ids, each) => ids[0] && !this.#dead.has(each))
    return aries(args, { cwd: join(this.fleet.root, `m${i}/etc`) })
  }

  async status(): Promise<Member[]> {
    return JSON.parse((await this.aries('status', '--json')).stdout).status
  }

  /** Resolves when exactly so many copies are left, and all are ready. */
  async settled(count: number): Promise<Copy[]> {
    let copies: Copy[] = []
    const holds = async (): Promise<boolean> => {
      copies = (await this.status()).flatMap(({ id: node, copies = [] }) =>
        copies.map((copy) => ({ ...copy, node })),
      )
      return copies.length === count && copies.every(({ state }) => state === 'ready')
    }
    await until(`${count} copies are ready`, holds, PATIENCE_MS)
    return copies
  }
}
