/** A cluster with a worker for each cart, and its clients. */
import { fileURLToPath } from 'node:url'
import { workConcurrently } from '../../src/base/concurrency.ts'
import { Cgroup } from '../../test/helpers/cgroups.ts'
import { TestCluster } from '../../test/helpers/cluster.ts'
import { Client } from '../../test/helpers/load.ts'
import { startPostgres } from '../../test/helpers/postgres.ts'
import { progress } from '../report.ts'

const CART_BYTES = 1_000
const SHOWN_FAILURES_MAX = 5

interface ShopOptions {
  readonly store: 'sqlite' | 'postgres'
  /** The memory of each node. */
  readonly nodesMb: readonly number[]
  readonly config?: Record<string, unknown>
}

export class Shop {
  readonly cluster: TestCluster
  readonly groups: readonly Cgroup[]
  readonly #client: Client
  failed = 0

  constructor(cluster: TestCluster, groups: readonly Cgroup[]) {
    this.cluster = cluster
    this.groups = groups
    this.#client = new Client(cluster.url, 1_000)
  }

  /** Counts a failure unless the status is 200 and the body as `expected`. */
  async send(
    method: 'GET' | 'POST',
    path: string,
    body?: string,
    expected?: string,
  ): Promise<void> {
    const response = await this.#client
      .send(method, path, body)
      .catch((error: unknown) => ({ status: 0, body: String(error) }))
    if (response.status === 200 && response.body === (expected ?? response.body)) return
    if (++this.failed <= SHOWN_FAILURES_MAX)
      progress(`${path}: ${response.status} ${response.body.slice(0, 300)}`)
  }

  /** Fills the carts with the numbers from `from` to before `to`. */
  fill(from: number, to: number, concurrency: number): Promise<void> {
    let cart = from
    const next = (): string | undefined => (cart < to ? pathOf(cart++) : undefined)
    return workConcurrently(concurrency, next, (path) =>
      this.send('POST', path, path.padEnd(CART_BYTES, '.')),
    )
  }

  /** Reads `count` carts, evenly spread over those before `to`. */
  check(to: number, count: number): Promise<void> {
    const paths = Array.from({ length: count }, (_, i) => pathOf(Math.floor((i * to) / count)))
    return workConcurrently(
      50,
      () => paths.pop(),
      (path) => this.send('GET', path, undefined, path.padEnd(CART_BYTES, '.')),
    )
  }

  /** The sum of a metric over the nodes, of its lines with the label. */
  async metric(name: string, label = ''): Promise<number> {
    const lines = new RegExp(`^${name}\\{.*${label}.*\\} (\\S+)$`, 'gm')
    let sum = 0
    for (const node of this.cluster.nodeIds) {
      const text = await (await fetch(`${this.cluster.adminUrl(node)}/metrics`)).text()
      for (const [, value] of text.matchAll(lines)) sum += Number(value)
    }
    return sum
  }

  /** Shared hosts that have ended, or processes that the kernel has killed. */
  async deaths(): Promise<number> {
    const killed = this.groups.reduce((sum, group) => sum + group.killed, 0)
    return Math.max(
      killed,
      await this.metric('aries_node_process_restarts_total', 'process="host"'),
    )
  }

  close(): Promise<void> {
    return this.#client.close()
  }
}

/** Keys are scattered like random ids, which is the hard case for the indexes of the store. */
function pathOf(cart: number): string {
  return `/cart/${(Math.imul(cart, 0x9e3779b1) >>> 0).toString(16)}`
}

export async function withShop<T>(
  { store, nodesMb, config }: ShopOptions,
  use: (shop: Shop) => Promise<T>,
): Promise<T> {
  const undo: (() => unknown)[] = []
  try {
    const groups = nodesMb.map((mb, i) => {
      const group = new Cgroup(`n${i + 1}`)
      undo.push(() => group.remove())
      group.limitMemory(mb * 2 ** 20)
      return group
    })
    const postgres = store === 'postgres' ? await startPostgres() : undefined
    undo.push(() => postgres?.stop())
    const cluster = await TestCluster.start({
      times: 'production',
      heuristics: 'all',
      nodes: groups.length,
      spareHosts: true,
      on: (i) => groups[i]!.on,
      ...(postgres && { store: postgres.url }),
      routes: ['cart', 'document'].map((name) => ({
        path: `/${name}/:key`,
        worker: fileURLToPath(new URL(`./${name}.ts`, import.meta.url)),
      })),
      config: { gossip: { preset: 'lan' }, ...config },
    })
    undo.push(() => cluster.stop())
    const shop = new Shop(cluster, groups)
    undo.push(() => shop.close())
    const result = await use(shop)
    if (shop.failed > 0) progress(cluster.logs())
    return result
  } finally {
    for (const step of undo.toReversed()) await step()
  }
}
