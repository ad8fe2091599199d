/** A node's part in `push.before`. */
import type { Logger } from '../../base/log.ts'
import { environmentForCode } from '../../config/environment.ts'
import type { Config } from '../../config/schema.ts'
import { NAMED_SECRETS } from '../../config/secret-variables.ts'
import type { NodeCode } from '../../member/release-follower.ts'
import { commandEnvironment } from '../../node/commands/environment.ts'
import type { FirstPushJobs } from '../../node/jobs/first-push-jobs.ts'
import { argvOf, programProblem } from '../../programs/launch.ts'
import type { JobProgress } from '../../wire/job.ts'
import { refuse } from '../shared/manifest.ts'

interface BeforeJobsInit {
  readonly id: string
  readonly role: 'front' | 'node'
  readonly log: Logger
  /** The configuration of a release. */
  readonly load: (release: string) => Promise<Config>
  /** Undefined: the node waits for its first release. */
  readonly code: () => NodeCode | undefined
  /** Keeps the folder of the job from being deleted. */
  readonly onStarted: () => Promise<void>
}

/** Why this machine cannot run `push.before` of the release. */
export async function beforeProblemOf(config: Config): Promise<string | undefined> {
  const { before } = config.push
  const problem = before && (await programProblem(before, placeOf(config)))
  return problem && `push.before: ${problem}`
}

/** The variables of the node that `push.before` does not get, and may have counted on. */
export function withheldVariablesOf(config: Config): string[] {
  if (config.push.before === undefined) return []
  const ofNode = environmentForCode()
  return [...new Set([...NAMED_SECRETS, ...(config.secretVariables ?? [])])].filter(
    (name) =>
      name !== 'ARIES_CLUSTER_KEY' &&
      name in ofNode &&
      config.variables?.values[name] === undefined,
  )
}

function placeOf(config: Config): { cwd: string; env: NodeJS.ProcessEnv } {
  const cwd = config.pushedFiles!.root
  return { cwd, env: commandEnvironment(config, { name: 'push.before', cwd }) }
}

export class BeforeJobs {
  readonly #init: BeforeJobsInit
  #first: Promise<FirstPushJobs> | undefined
  #isWaiting = true

  constructor(init: BeforeJobsInit) {
    this.#init = init
  }

  async start(release: string, id: string, text: string): Promise<void> {
    const config = await this.#init.load(release)
    const { before = refuse('the release has no `push.before`'), beforeTimeoutMs } = config.push
    const job = { id, text, argv: argvOf(before), ...placeOf(config), timeoutMs: beforeTimeoutMs }
    await this.#use(release, (jobs) => jobs.start(job))
    if (this.#init.code()) await this.#init.onStarted()
  }

  /** See `PushJobs.read`. */
  read(release: string, id: string, from: number | undefined): Promise<JobProgress> {
    return this.#use(release, (jobs) => jobs.read(id, from))
  }

  /** The node has a release, and is about to start. */
  async endWaiting(): Promise<void> {
    this.#isWaiting = false
    await (await this.#first)?.stop()
  }

  async #use<T>(release: string, work: (jobs: NodeCode['pushJobs']) => Promise<T>): Promise<T> {
    const { id, role, log, load, code } = this.#init
    const running = code()
    if (running) return work(running.pushJobs)
    if (role !== 'node' || !this.#isWaiting) refuse(`${id} cannot run the job of a push now`)
    this.#first ??= import('../../node/jobs/first-push-jobs.ts').then(
      ({ FirstPushJobs }) => new FirstPushJobs(id, log),
    )
    return (await this.#first).use(() => load(release), work)
  }
}
