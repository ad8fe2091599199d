/**
 * `npm run bench -- sql`: durable inserts of a row with an index, `POST /orders/:key`, for one key, for a thousand
 * keys, and for a thousand keys without earlier requests. Compares Aries on SQLite and on PostgreSQL, a Durable Object
 * in workerd with its storage on the local disk, and Express with `INSERT … RETURNING` on PostgreSQL. Each insert is
 * acknowledged after an fsync. All run on this machine, in turn, and are restarted for each round.
 *
 * `--beside <folder>` compares Aries only with the Aries of another checkout. Exits with 1 when a
 * request to Aries failed.
 */
import { fileURLToPath } from 'node:url'
import { type ClusterOptions, TestCluster } from '../test/helpers/cluster.ts'
import { startPostgres } from '../test/helpers/postgres.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { BESIDE, besideOption } from './beside.ts'
import { type Case, measureRound, outcomeOf, type Row } from './keyed-writes.ts'
import { countOption, namesOption, secondsOption } from './options.ts'
import { encryptedOption, enterEncrypted } from './own-network.ts'
import { type Contender, installPeers } from './peers.ts'
import { inRounds } from './rounds.ts'

const CASES: readonly Case[] = [
  { name: 'one key', keys: 1, areNew: false },
  { name: '1,000 keys', keys: 1_000, areNew: false },
  { name: '1,000 new keys', keys: 1_000, areNew: true },
]

const ORDERS = fileURLToPath(new URL('./orders.ts', import.meta.url))

interface Options extends RunOptions {
  readonly case: readonly string[]
  readonly seconds: number
  readonly nodes: number
  readonly beside?: string
  readonly encrypted?: boolean
}

/** `suffix` is added to the names of another Aries, which has `more`. */
function aries(nodes: number, suffix = '', more: ClusterOptions = {}): Contender[] {
  const routes = [{ path: '/orders/:key', worker: ORDERS }]
  const options = { nodes, routes, spareHosts: true, ...more }
  return [
    {
      name: `Aries on SQLite${suffix}`,
      async start() {
        const cluster = await TestCluster.start({
          times: 'production',
          heuristics: 'all',
          ...options,
        })
        return { url: cluster.url, stop: () => cluster.stop() }
      },
    },
    {
      name: `Aries on PostgreSQL${suffix}`,
      async start() {
        const postgres = await startPostgres()
        const cluster = await TestCluster.start({
          times: 'production',
          heuristics: 'all',
          ...options,
          store: postgres.url,
        })
        const stop = async (): Promise<void> => {
          await cluster.stop()
          await postgres.stop()
        }
        return { url: cluster.url, stop }
      },
    },
  ]
}

/** The second half of the rows are those of the other Aries, in the same order. */
function withTimesBeside(rows: readonly Row[]): Row[] {
  return rows.map((row, i) => {
    const other = rows[i + rows.length / 2]
    return other ? { ...row, timesBeside: row.cpuUs / other.cpuUs } : row
  })
}

async function run(options: Options): Promise<Outcome> {
  const { nodes, beside, encrypted, seconds } = options
  const own = aries(nodes, '', encrypted ? await enterEncrypted() : {})
  const hasPeers = beside === undefined && !encrypted
  const others = hasPeers
    ? installPeers()
    : aries(nodes, `, ${beside ? BESIDE : 'plain'}`, beside ? { checkout: beside } : {})
  const rows: Row[] = []
  for (const one of CASES.filter(({ name }) => options.case.includes(name))) {
    const round = async (): Promise<Row[]> => {
      const all = await measureRound([...own, ...others], one, 'orders', seconds)
      return hasPeers ? all : withTimesBeside(all)
    }
    rows.push(...(await inRounds(options.rounds, round)))
  }
  return outcomeOf(rows)
}

await runBenchmark<Options>({
  options: [
    namesOption('--case', CASES),
    secondsOption(5),
    countOption('--nodes <n>', 'number of Aries nodes; the others run as one server each', 1),
    besideOption('compare only with the Aries of another checkout'),
    encryptedOption(),
  ],
  rounds: 3,
  quick: { rounds: 1, seconds: 2 },
  run,
})
