import { fstatSync } from 'node:fs'
import { isAbsolute, resolve } from 'node:path'
import { harmless } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { OutputDecoder } from '../node/commands/relay/job-output.ts'
import { exitCodeOfJob, INPUT_INTERRUPTED, type JobInfo, type JobSpec } from '../wire/job.ts'
import type { Terminal } from '../wire/runs.ts'
import { type AdminClient, changing, withClient } from './admin/client.ts'
import { nameCluster } from './admin/which-cluster.ts'
import { attachConsole } from './console.ts'
import { followJob, jsonPrinter, printOutput, printTail, printText } from './job-output.ts'
import type { ReadOptions } from './terminal/options.ts'
import { EXIT, onReaderGone, print, printJson, remark } from './terminal/output.ts'
import { onStopSignals } from './terminal/signals.ts'

export interface LogsOptions extends ReadOptions {
  readonly follow?: boolean
  readonly tail?: number
}

export async function logs(id: string, options: LogsOptions): Promise<void> {
  const { follow, tail, json } = options
  const printFrame = json ? jsonPrinter() : printText
  await withClient(options, async (client) => {
    const { state, kind } = await client.call('job', { id })
    if (kind === 'console')
      throw new AriesError(
        'ARIES_E_BAD_REQUEST',
        `job ${id} is a console, whose output is never stored`,
      )
    if (follow) {
      await followJob(client, id, { tail, printFrame })
      return
    }
    if (state === 'queued') remark(`job ${id} is queued`)
    else if (tail === undefined)
      await printOutput(client, id, new OutputDecoder(), 'false', printFrame)
    else await printTail(client, id, new OutputDecoder(), tail, printFrame)
  })
}

const SIGHUP_CODE = 129
const SIGINT_CODE = 130

export interface RunJobOptions extends ReadOptions {
  readonly cpu: number
  /** Mebibytes. */
  readonly memory: number
  readonly priority: number
  readonly restart?: boolean
  readonly detach?: boolean
  readonly input: boolean
  /** `--` stands before the first word. */
  readonly isCommand?: boolean
  readonly node?: string
}

/** `aries run <module> [args…]` and `aries run -- <program> [args…]`: resolves with the exit code of the job. */
export async function run(
  module: string,
  args: readonly string[],
  options: RunJobOptions,
): Promise<number> {
  const { cpu, memory, priority, restart = false, detach = false, json, isCommand, node } = options
  if (isCommand && (cpu !== 1 || memory !== 0 || priority !== 0 || restart)) {
    const words =
      '--cpu, --memory, --priority and --restart are only for modules; a command reserves nothing, starts at once, and runs once'
    throw new AriesError('ARIES_E_USAGE', words)
  }
  if (!isCommand && node !== undefined)
    throw new AriesError(
      'ARIES_E_USAGE',
      '--node is only for a command, as in `aries run --node n1 -- bash`',
    )
  const input = options.input && !detach && isPiped()
  const spec: JobSpec = {
    module: moduleOf(module),
    args,
    priority,
    cpu,
    memoryBytes: Math.round(memory * 1_048_576),
    restart,
    input,
    attached: !detach,
  }
  const submit = async (client: AdminClient, terminal?: Terminal): Promise<JobInfo> => {
    if (!isCommand) return client.call('jobsubmit', spec)
    await nameCluster(client, options)
    const own = { ...(node !== undefined && { node }), ...(terminal && { terminal }) }
    return client.call('runcommand', { words: [module, ...args], input, attached: !detach, ...own })
  }
  if (isCommand && options.input && !detach && process.stdin.isTTY && process.stdout.isTTY) {
    const { columns, rows } = process.stdout
    return withClient(options, async (client) => {
      const started = await submit(client, { type: process.env['TERM'] ?? '', columns, rows })
      const job = await attachConsole(client, started)
      if (json) remark(JSON.stringify(job))
      return endOf(job, json, false)
    })
  }
  if (detach) {
    const job = await (isCommand
      ? withClient(options, submit)
      : changing(options, (client) => submit(client)))
    if (json) printJson(job)
    else print(job.id)
    return EXIT.ok
  }
  // The output belongs to a module, so the name of its cluster is not printed.
  return withClient(options, async (client) => {
    const signals = handleSignals(client)
    try {
      const { id } = await submit(client)
      signals.setJob(id)
      let sends = input
      let hasLoss = false
      const job = await followJob(client, id, {
        whole: true,
        onLoss: () => {
          hasLoss = true
        },
        onRunning: () => {
          if (sends) sendInput(client, id)
          sends = false
        },
      })
      if (json) {
        // The job has ended: its result counts, also when the member has gone.
        const info = await client.call('cluster').catch(() => undefined)
        remark(JSON.stringify({ cluster: info?.cluster, ...job }))
      }
      const hadInput = input && process.stdin.bytesRead > 0
      const code = endOf(job, json, hadInput)
      hasLoss ||= hadInput && job.why === INPUT_INTERRUPTED
      // Half a dump must not pass for a whole one.
      if (code !== 0 || !isCommand || !hasLoss) return code
      const words = `job ${id} has ended with code 0, but its input or output is not complete`
      throw new AriesError('ARIES_E_JOB_LOST', words)
    } finally {
      signals.removeHandlers()
      process.stdin.destroy()
    }
  })
}

/** Paths that are absolute or start with a dot are files here. Others are below `jobs.folders`. */
function moduleOf(module: string): string {
  return isAbsolute(module) || /^\.\.?\//.test(module) ? resolve(module) : module
}

function isPiped(): boolean {
  try {
    const stdin = fstatSync(0)
    return stdin.isFIFO() || stdin.isFile() || stdin.isSocket()
  } catch {
    return false
  }
}

/** It is not an error when the job ignores its input, or ends before all of it is sent. */
function sendInput(client: AdminClient, id: string): void {
  client.upload('jobInput', { id }, process.stdin).catch(() => {})
}

/** `hadInput`: the first run received input. */
function endOf(job: JobInfo, json: boolean | undefined, hadInput: boolean): number {
  if (!json && job.why !== undefined) remark(`job ${job.id}: ${harmless(job.why)}`)
  if (hadInput && job.runs > 1) {
    throw new AriesError(
      'ARIES_E_JOB_LOST',
      `the node of job ${job.id} died, and its second run had no standard input; run it again`,
    )
  }
  if (job.state !== 'lost') return exitCodeOfJob(job)
  throw new AriesError('ARIES_E_JOB_LOST', `job ${job.id} is lost: ${job.why}`)
}

/**
 * The first Ctrl-C ends the job, the second one or a closed terminal detaches from it. A closed output ends it, too.
 */
function handleSignals(client: AdminClient): { setJob(id: string): void; removeHandlers(): void } {
  let job: string | undefined
  let isStopped = false
  const sendKill = (id: string): void => {
    const killed = client.call('jobkill', { id })
    killed.catch((error: Error) => remark(`job ${id} could not be killed: ${error.message}`))
  }
  const endJob = (id: string): void => {
    remark(`ending job ${id}; press Ctrl-C again to detach and leave it running`)
    sendKill(id)
  }
  const detach = (code: number): never => {
    if (job !== undefined) remark(`job ${job} continues: see \`aries logs ${job}\``)
    process.exit(code)
  }
  const onFirst = (): void => {
    isStopped = true
    if (job !== undefined) endJob(job)
  }
  const onSecond = (): never => detach(SIGINT_CODE)
  const removeStopHandlers = onStopSignals({ onFirst, onSecond }, ['SIGINT', 'SIGTERM'])
  const onHangUp = (): never => detach(SIGHUP_CODE)
  process.on('SIGHUP', onHangUp)
  return {
    setJob(id) {
      job = id
      if (isStopped) endJob(id)
      let isRead = true
      onReaderGone(() => {
        if (isRead) sendKill(id)
        isRead = false
      })
    },
    removeHandlers() {
      removeStopHandlers()
      process.off('SIGHUP', onHangUp)
    },
  }
}
