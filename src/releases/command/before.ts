/** Has one node run `push.before`, and follows that job. The ledger names the job from before its start until its outcome is known. */
import { randomUUID } from 'node:crypto'
import { StringDecoder } from 'node:string_decoder'
import { setTimeout as sleep } from 'node:timers/promises'
import { AriesError, toAriesError } from '../../base/errors.ts'
import type { JobInfo, JobProgress } from '../../wire/job.ts'
import { beforeEnded, beforeStarted, type OpenJob } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Findings } from '../shared/steps.ts'
import type { Cluster, Reached } from './cluster.ts'
import { printable } from './texts.ts'

const POLL_MS = 200
/** How long the command tries while no node tells it of the job. */
const SILENCE_MS_MAX = 60_000
const LINE_LENGTH_MAX = 16_384
const SKIP = '`aries push --skip-before` pushes without it'

export interface BeforePlan {
  /** As the configuration has it, so without the values of variables. */
  readonly text: string
  /** `rerun`: also after a run whose outcome is not known. */
  readonly mode: 'run' | 'rerun' | 'skip'
}

interface BeforeInit {
  readonly cluster: Cluster
  readonly release: string
  readonly plan: BeforePlan
  readonly findings: ReadonlyMap<Reached, Findings>
  readonly remark: (text: string) => void
  /** Prints a line of the job. */
  readonly show: (line: string) => void
  /** Aborted by Ctrl-C. */
  readonly signal: AbortSignal
}

export class Before {
  readonly #init: BeforeInit
  readonly #push: { readonly token: string; readonly release: string }

  constructor(init: BeforeInit) {
    this.#init = init
    this.#push = { token: init.cluster.token, release: init.release }
  }

  /** Throws unless the job has succeeded. */
  async run(): Promise<void> {
    const { cluster, plan, remark, signal } = this.#init
    const ofNodes = [...this.#init.findings].filter(([{ role }]) => role === 'node')
    if (plan.mode === 'run' && ofNodes.some(([, { onlyScales }]) => onlyScales))
      return remark('push.before does not run, because only the number of copies changes')
    const node = this.#chooseNode()
    if (cluster.ledger.openJob) await this.#settleEarlier(cluster.ledger.openJob)
    signal.throwIfAborted()
    const open = { job: randomUUID().replaceAll('-', '').slice(-10), node: node.id }
    await cluster.update((ledger) => beforeStarted(ledger, open))
    // The members then know of the job, even if the store loses its last writes.
    await cluster.spread()
    remark(`push.before runs on ${node.id} as job ${open.job}: ${plan.text}`)
    // The job may run although the call has failed.
    const refusal = await node.client
      .call('runbefore', { ...this.#push, job: open.job, text: plan.text })
      .then(
        () => undefined,
        (error: unknown) => toAriesError(error).message,
      )
    const job = await this.#follow(open)
    // The store may have lost the record of a job that has run.
    const hasStarted = refusal === undefined || job.startedMs !== null
    if (job.state === 'lost' && hasStarted) refuse(unknownText(open, job))
    const outcome = outcomeOf(job)
    await cluster.update((ledger) => beforeEnded(ledger, outcome))
    if (outcome === 'succeeded') return
    const how = hasStarted
      ? (job.why ?? `it ended with ${job.signal ?? `code ${job.exitCode}`}`)
      : refusal
    const withheld = this.#init.findings.get(node)!.withheldVariables ?? []
    const hint =
      job.exitCode && withheld.length > 0
        ? `\nthe command does not get ${withheld.join(', ')}, because Aries keeps the password of the store and the cluster key from programs; if the command needs a database, set a variable of its own on the nodes, as in \`before: DATABASE_URL=$MIGRATION_URL prisma migrate deploy\``
        : ''
    refuse(`push.before has failed on ${node.id} (job ${open.job}): ${how}${hint}`)
  }

  /** Those that wait for their first release or stop come last. */
  get #nodes(): Reached[] {
    const rank = ({ state }: Reached): number => (state.isWaiting ? 2 : state.stopPhase ? 1 : 0)
    const nodes = this.#init.cluster.members.filter(({ role }) => role === 'node')
    return nodes.sort((a, b) => rank(a) - rank(b))
  }

  #chooseNode(): Reached {
    const place = [...this.#init.findings.values()].find((each) => each.beforePlace)?.beforePlace
    const { pinned = [], others = [] } = Object.groupBy(this.#nodes, ({ id }) =>
      place?.nodes.includes(id) ? 'pinned' : 'others',
    )
    if (place?.isRequired && pinned.length === 0)
      refuse(
        `push.before has to run on ${place.nodes.join(' or ')}, where ${place.owner} has its linked folders, and that node takes no part in this push; push again when the node is back. ${SKIP}`,
      )
    const nodes = place?.isRequired ? pinned : [...pinned, ...others]
    if (nodes.length === 0)
      refuse(
        `push.before needs a node, and no node takes part in this push; add a node, or run the command yourself before the push and remove the setting. ${SKIP}`,
      )
    const problemOf = (node: Reached) => this.#init.findings.get(node)!.beforeProblem
    const problems = Array.from(
      Map.groupBy(nodes, problemOf),
      ([problem, group]) => `${group.map(({ id }) => id).join(', ')}: ${problem}`,
    )
    return nodes.find((node) => problemOf(node) === undefined) ?? refuse(problems.join('\n'))
  }

  /** Throws unless the job of an earlier push has ended, and its outcome is known or does not matter to the user. */
  async #settleEarlier(open: OpenJob): Promise<void> {
    const { cluster, plan, remark } = this.#init
    const { job } = await this.#read(open, undefined)
    if (job.state === 'running')
      refuse(
        `push.before of an earlier push still runs on ${open.node} as job ${open.job}; wait for its end with \`aries logs ${open.job} --follow\`, or end it with \`aries kill ${open.job}\`. ${SKIP}`,
      )
    if (job.state === 'lost' && plan.mode !== 'rerun') refuse(unknownText(open, job))
    const outcome = job.state === 'lost' ? 'unknown' : outcomeOf(job)
    await cluster.update((ledger) => beforeEnded(ledger, outcome))
    if (outcome !== 'unknown')
      remark(`push.before of an earlier push has ${outcome} (job ${open.job})`)
  }

  /** Prints the output until the job has ended. A migration that is killed midway is worse than one that ends, so Ctrl-C leaves it alone. */
  async #follow(open: OpenJob): Promise<JobInfo> {
    const { show, signal } = this.#init
    const goesOn = `job ${open.job} of push.before may still run on ${open.node}: \`aries logs ${open.job}\` shows its output, and \`aries kill ${open.job}\` ends it`
    const decoder = new StringDecoder()
    let [from, line, heardMs] = [0, '', performance.now()]
    for (;;) {
      if (signal.aborted) refuse(`the command was cancelled; ${goesOn}`)
      const progress = await this.#read(open, from).catch((thrown: unknown) => {
        const { code, message } = toAriesError(thrown)
        if (code === 'ARIES_E_PUSH_RUNS' || performance.now() - heardMs > SILENCE_MS_MAX)
          throw new AriesError(code, `${message}; ${goesOn}`)
      })
      if (progress) {
        heardMs = performance.now()
        const text = line + decoder.write(Buffer.from(progress.output, 'base64'))
        const lines = text.split('\n')
        const hasMore = progress.next > from
        const isOver = !hasMore && progress.job.state !== 'running'
        from = progress.next
        line = isOver || lines.at(-1)!.length > LINE_LENGTH_MAX ? '' : lines.pop()!
        if (lines.at(-1) === '' && isOver) lines.pop()
        for (const each of lines) show(`  ${printable(each)}`)
        if (isOver) return progress.job
        if (hasMore) continue
      }
      await sleep(POLL_MS)
    }
  }

  /** Only the node of the job has its output, but any node finds its state in the store. `from`: undefined if no output is wanted. */
  async #read({ job, node }: OpenJob, from: number | undefined): Promise<JobProgress> {
    const nodes = this.#nodes.sort((a, b) => Number(b.id === node) - Number(a.id === node))
    let failure: unknown
    for (const { client } of nodes) {
      try {
        return await client.call('beforejob', { ...this.#push, job, from })
      } catch (error) {
        failure ??= error
      }
    }
    throw failure
  }
}

/** A job that has run out of time has failed, even if it has answered the signal with exit code 0. */
function outcomeOf({ exitCode, wasStopped }: JobInfo): 'succeeded' | 'failed' {
  return exitCode === 0 && !wasStopped ? 'succeeded' : 'failed'
}

function unknownText({ job, node }: OpenJob, { why }: JobInfo): string {
  return `the outcome of push.before on ${node} (job ${job}) is not known: ${why}. Check what it has changed, and then confirm another run with \`aries push --rerun-before\`. ${SKIP}`
}
