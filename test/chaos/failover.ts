/** How long the workers of a node are away after a fault, as clients see it. */
import type { TestCluster } from '../helpers/cluster.ts'
import { LeanClient } from '../helpers/lean-client.ts'
import type { Report } from './report.ts'

const PROBE_INTERVAL_MS = 25
/** The host of a killed node answers until it has noticed; later it has ended. */
const LAST_ANSWERS_MS = 500
/** Under way for one worker: they wait where they are, and must not be a load of their own. */
const PROBES_OPEN_MAX = 4

export const FAILOVERS = [
  'host killed',
  'node killed',
  'node killed, back at once',
  'node paused',
  'machine cut off',
] as const
export type Failover = (typeof FAILOVERS)[number]

/** Milliseconds from the fault to the first answer, one for each worker that lived there. */
export type FailoverTimes = Readonly<Record<Failover, readonly number[]>>

/**
 * Asks for each worker of the victim again and again from the moment of the fault on, over the
 * fronts in turn. A probe is a request that is safe to repeat, so it waits rather than fails, and
 * the first that is answered, not by what the victim was, tells when somebody served the worker
 * again.
 */
export class Failovers {
  readonly #cluster: TestCluster
  readonly #report: Pick<Report, 'tell' | 'violation'>
  readonly #clients: readonly LeanClient[]
  readonly #times: Record<Failover, number[]> = {
    'host killed': [],
    'node killed': [],
    'node killed, back at once': [],
    'node paused': [],
    'machine cut off': [],
  }

  readonly #servedMsMax: number

  constructor(
    deps: { cluster: TestCluster; report: Pick<Report, 'tell' | 'violation'> },
    servedMsMax = 15_000,
  ) {
    this.#servedMsMax = servedMsMax
    this.#cluster = deps.cluster
    this.#report = deps.report
    this.#clients = this.#cluster.urls.map((url) => new LeanClient(url))
  }

  get times(): FailoverTimes {
    return this.#times
  }

  /** Runs `fault`, which begins at once, and resolves when it is over and all are served again. */
  async watch(kind: Failover, node: string, fault: () => Promise<void>): Promise<void> {
    const workers = await this.#cluster.get('/api/workers')
    const victims = workers.filter((worker) => worker.node === node)
    const startMs = performance.now()
    const fallen = fault()
    const victim = kind.startsWith('node killed') ? node : undefined
    const served = victims.map(async ({ class: name, key }) => {
      const path = `/${name}/${encodeURIComponent(key)}`
      const ms = await this.#served(path, startMs, victim)
      if (ms !== undefined) return { ms, worker: `${name}/${key}` }
      this.#report.violation(`${kind}: ${name}/${key} is not served ${this.#servedMsMax} ms later`)
      return []
    })
    const [found] = await Promise.all([Promise.all(served), fallen])
    const times = found.flat().sort((a, b) => a.ms - b.ms)
    this.#times[kind].push(...times.map(({ ms }) => ms))
    const last = times.at(-1)
    if (last === undefined) return
    this.#report.tell(
      `  ${times.length} workers of ${node} served again, the last, ${last.worker}, after ${last.ms.toFixed(0)} ms`,
    )
  }

  close(): void {
    for (const client of this.#clients) client.close()
  }

  /** `victim`: its answers to probes of the first moment do not count. */
  #served(path: string, startMs: number, victim: string | undefined): Promise<number | undefined> {
    return new Promise((resolve) => {
      let count = 0
      let open = 0
      const probe = async (): Promise<void> => {
        if (open >= PROBES_OPEN_MAX) return
        open++
        const client = this.#clients[count++ % this.#clients.length]!
        try {
          const sentMs = performance.now() - startMs
          const { status, node } = await client.send('GET', path)
          const isOld = node === victim && sentMs < LAST_ANSWERS_MS
          if (status === 200 && !isOld) end(performance.now() - startMs)
        } catch {
          // The next one tells.
        }
        open--
      }
      const timer = setInterval(() => {
        if (performance.now() - startMs > this.#servedMsMax) end(undefined)
        else void probe()
      }, PROBE_INTERVAL_MS)
      const end = (ms: number | undefined): void => {
        clearInterval(timer)
        resolve(ms)
      }
      void probe()
    })
  }
}
