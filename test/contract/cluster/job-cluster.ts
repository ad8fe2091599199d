import { fileURLToPath } from 'node:url'
import type { Test } from 'tap'
import type { JobInfo } from '../../helpers/admin.ts'
import { type Outcome, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { type ClusterOptions, TestCluster } from '../../helpers/cluster.ts'
import { until } from '../../helpers/until.ts'

export const FOLDER = fileURLToPath(new URL('../../node/jobs/fixtures', import.meta.url))

/** A cluster that runs jobs, and the command line before it. */
export class JobCluster {
  readonly cluster: TestCluster
  readonly #key: string

  private constructor(cluster: TestCluster, key: string) {
    this.cluster = cluster
    this.#key = key
  }

  static async start(
    t: Test,
    jobs: Record<string, unknown>,
    options: ClusterOptions = {},
  ): Promise<JobCluster> {
    const config = {
      ...options.config,
      jobs: { folders: [FOLDER], output: './jobs', graceMs: 700, ...jobs },
    }
    const cluster = await TestCluster.start({ nodes: 2, ...options, config })
    t.teardown(() => cluster.stop())
    return new JobCluster(cluster, options.key ?? '')
  }

  /** Starts `aries` with `input` as its standard input, or without one. */
  start(args: readonly string[], input?: string, key = this.#key): RunningCommand {
    return startAries(args, { env: this.#env(key), input })
  }

  aries(...args: string[]): Promise<Outcome> {
    return this.start(args).ended
  }

  #env(key: string): Record<string, string> {
    const env = { ARIES_ADMIN: this.cluster.adminAddress }
    return key === '' ? env : { ...env, ARIES_CLUSTER_KEY: key }
  }

  /** Hands in a job as `aries run --detach` does; resolves with its id. */
  async detach(module: string, args: readonly string[] = [], more: object = {}) {
    const { id } = (await this.#post('/api/jobs', { module, args, ...more })) as JobInfo
    return id
  }

  async job(id: string): Promise<JobInfo> {
    return (await this.cluster.get(`/api/jobs/${id}`)) as JobInfo
  }

  async jobs(): Promise<JobInfo[]> {
    return (await this.cluster.get('/api/jobs?all=true')) as JobInfo[]
  }

  async untilState(id: string, state: JobInfo['state']): Promise<JobInfo> {
    await until(`job ${id} is ${state}`, async () => (await this.job(id))?.state === state)
    return this.job(id)
  }

  async #post(path: string, body: unknown): Promise<unknown> {
    const answer = await this.cluster.post(path, body)
    if (answer.status >= 300) throw new Error(`${path}: ${JSON.stringify(answer)}`)
    return answer.body
  }

  /** Process ids that `stay.ts` printed. */
  async pids(id: string): Promise<number[]> {
    let pids: number[] = []
    await until('the job tells its processes', async () => {
      const { stdout } = await this.aries('logs', id)
      pids = /pids (\d+) (\d+)/.exec(stdout)?.slice(1).map(Number) ?? []
      return pids.length === 2
    })
    return pids
  }
}
