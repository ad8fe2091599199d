/** The cluster of the search, with what breaks it: fates for its next writes, and a store that goes back. */
import { execFileSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { backup, DatabaseSync } from 'node:sqlite'
import { lists } from '../../chaos/lists.ts'
import { unexpected } from '../../chaos/logs.ts'
import { PATIENT, TestCluster } from '../../helpers/cluster.ts'
import { isAlive } from '../../helpers/exit.ts'
import { type Postgres, startPostgres } from '../../helpers/postgres.ts'
import { until } from '../../helpers/until.ts'
import type { Case, Fate } from './cases.ts'

export const PRELOAD = `--require ${JSON.stringify(join(import.meta.dirname, 'preload.cjs'))}`
export const SLEEP_MS = 500
/** Of a node and its host, on a machine that runs other tests. */
const START_MS = 180_000
/** Writes that come later than this after their step meet no fate. That changes no verdict. */
const LATE_WRITES_MS = 100

export class Rig {
  readonly dir = mkdtempSync(join(tmpdir(), 'aries-once-'))
  readonly checkout: string
  cluster!: TestCluster
  #postgres: Postgres | undefined
  #isStopped = false
  readonly #ends: string[] = []
  readonly #told = new Set<string>()

  constructor(checkout: string) {
    this.checkout = checkout
  }

  async start(store: Case['store']): Promise<void> {
    for (const name of ['waiting', 'met']) mkdirSync(join(this.dir, name))
    const postgres = store === 'postgres' ? await startPostgres() : undefined
    this.#postgres = postgres
    const ONCE_PORT = postgres ? new URL(postgres.url).port : ''
    const env = { NODE_OPTIONS: PRELOAD, ONCE_FATES: this.dir, ONCE_PORT }
    this.cluster = await TestCluster.start({
      heuristics: 'all',
      nodes: 2,
      checkout: this.checkout,
      routes: lists().routes,
      config: { ...lists().config, ...PATIENT, host: { ...PATIENT.host, sleepAfterMs: SLEEP_MS } },
      env: (id) => (id === 'f1' ? {} : env),
      ...(postgres && { store: postgres.url }),
    })
    for (const id of this.cluster.nodeIds) void this.#supervise(id)
  }

  async #supervise(id: string): Promise<void> {
    for (;;) {
      const code = await this.cluster.exited(id)
      if (this.#isStopped) return
      if (code !== null) this.#ends.push(`a node ended by itself with ${code}`)
      this.cluster.startNode(id)
    }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await this.cluster?.stop()
    await this.#postgres?.stop()
    rmSync(this.dir, { recursive: true })
  }

  /** Resolves when both nodes take workers. */
  async whole(): Promise<void> {
    await until(
      'both nodes have a host',
      async () => {
        const nodes = await this.cluster.get('/api/status')
        const hosts = nodes.flatMap(({ processes }) =>
          processes.filter(({ role }) => role === 'host'),
        )
        return hosts.filter(({ pid, port }) => port !== 0 && isAlive(pid)).length >= 2
      },
      START_MS,
    )
    for (const id of this.cluster.nodeIds) await this.cluster.readyNode(id)
  }

  /** The next writes of all processes meet `fates`, in order, while `work` runs. Resolves with those that were met. */
  async withFates(fates: readonly Fate[], work: () => Promise<unknown>): Promise<Fate[]> {
    const [waiting, met] = [join(this.dir, 'waiting'), join(this.dir, 'met')]
    for (const [i, fate] of fates.entries()) writeFileSync(join(waiting, `${100 + i},${fate}`), '')
    try {
      await work()
      await until('', () => readdirSync(waiting).length === 0, LATE_WRITES_MS).catch(() => {})
    } finally {
      for (const name of readdirSync(waiting)) rmSync(join(waiting, name), { force: true })
    }
    const all: Fate[] = []
    for (const name of readdirSync(met)) {
      const [, fate, pid] = name.split(',') as [string, Fate, string]
      rmSync(join(met, name))
      if (fate.startsWith('kill')) await until('the process dies', () => !isAlive(Number(pid)))
      all.push(fate)
    }
    return all
  }

  /** Copies the store to its backup or back, while the nodes run. */
  async copyStore(direction: 'save' | 'restore'): Promise<void> {
    const postgres = this.#postgres
    const live = postgres?.data ?? join(this.cluster.dir, 'aries.db')
    const [from, to] = direction === 'save' ? [live, `${live}-old`] : [`${live}-old`, live]
    if (postgres) {
      await postgres.halt()
      rmSync(to, { recursive: true, force: true })
      execFileSync('cp', ['-a', from, to])
      return postgres.restart()
    }
    await until('the store is copied', async () => {
      using db = new DatabaseSync(from, { timeout: 5_000 })
      return (await backup(db, to, { rate: 1_000_000 })) > 0
    })
  }

  /** The errors in the logs and the ends of nodes that no fate explains, each once. */
  troubles(): string[] {
    const lines = unexpected(this.cluster.dir, CAUSED).filter((line) => !this.#told.has(line))
    for (const line of lines) this.#told.add(line)
    return [...this.#ends.splice(0), ...lines]
  }
}

/** Errors that only the steps of this search cause. */
const CAUSED = /thrown on purpose|the store (has lost changes|takes no new data|cannot be used)/
