/**
 * Entry point of the relay. It runs the copies and jobs of a node, reads their output, and passes the connections of
 * other machines on to the copies. It runs no user code and has its own session, so only its node ends it.
 */
import { PARENT } from '../../../base/child-process.ts'
import { type MemberCredentials, Tokens } from '../../../base/keys.ts'
import { reportLimitsTo } from '../../../base/limits.ts'
import type { ListenPlace } from '../../../base/listen.ts'
import { machineMs } from '../../../base/machine-clock.ts'
import { Port } from '../../../base/port.ts'
import { Outbox } from '../../../host/authors/printed.ts'
import { runningProcesses } from '../../../programs/processes.ts'
import { CopyProcess } from './copy-process.ts'
import { Firewall } from './firewall.ts'
import { JobProcess } from './job-process.ts'
import type { CopyEvents, CopyStart, JobEvents, JobStart, ServedToRelay } from './relay-ipc.ts'
import { RelayServer } from './relay-server.ts'

/** A measurement reads a file for each process of the machine, and connections to copies wait meanwhile. */
const USAGE_MS = { withCopies: 2_000, jobsOnly: 500 }

const node = new Port<ServedToRelay>(PARENT)
const copies = new Map<string, CopyProcess>()
const jobs = new Map<string, JobProcess>()
const tokens = new Tokens()
const outbox = new Outbox((lines) => node.tell('printed', { lines }))
const firewall = new Firewall()
const server = new RelayServer(tokens, (id) => copies.get(id)?.address)
let listening: Promise<void> | undefined
/** Undefined while the node has no lease. */
let leaseEnd: NodeJS.Timeout | undefined

function forward(name: keyof CopyEvents): (params: { readonly id: string }) => void {
  return (params) => node.tell('event', { name, params })
}

const events: CopyEvents & JobEvents = {
  started: forward('started'),
  delayed: forward('delayed'),
  ready: forward('ready'),
  open: forward('open'),
  failed: forward('failed'),
  gone: (params: { readonly id: string }) => {
    copies.delete(params.id)
    jobs.delete(params.id)
    outbox.flush()
    forward('gone')(params)
  },
}

function tellUsage(): void {
  const running = [...copies, ...jobs]
  const processes = running.length === 0 ? [] : runningProcesses()
  const usages = running.map(([id, { program }]) => [id, program?.measure(processes)] as const)
  node.tell('usage', { usages: new Map(usages) })
  setTimeout(tellUsage, USAGE_MS[copies.size > 0 ? 'withCopies' : 'jobsOnly'])
}

/** A node that runs only jobs opens no port. After a failure, the next copy tries again. */
async function listen(place: ListenPlace): Promise<void> {
  if (tokens.tlsKeys.length === 0) return
  const port = await server.listen(place).catch((error) => {
    listening = undefined
    throw error
  })
  node.tell('listening', { port })
}

/** Other nodes may now run the jobs and single copies. The node itself may be stopped and not notice. */
function fence(): void {
  leaseEnd = undefined
  for (const each of [...copies.values(), ...jobs.values()]) each.fence()
}

const methods = {
  setup: () => {
    node.tell('ready', { port: 0 })
    tellUsage()
  },
  startCopy: ({ copy, place }: { copy: CopyStart; place: ListenPlace }) => {
    const isTaken = (port: number): boolean => copies.values().some((each) => each.port === port)
    if (!copy.config.isBackground) listening ??= listen(place)
    copies.set(copy.id, new CopyProcess({ events, outbox, firewall, isTaken, listening }, copy))
    if (!leaseEnd) fence()
  },
  needsLease: ({ id, needsLease }: { id: string; needsLease: boolean }) => {
    const copy = copies.get(id)
    if (copy) copy.needsLease = needsLease
    if (!leaseEnd) fence()
  },
  killCopy: ({ id, how }: { id: string; how: string }) => copies.get(id)?.kill(how),
  startJob: ({ job }: { job: JobStart }) => {
    const shown = (bytes: Uint8Array) => node.call('shown', { id: job.id, bytes })
    jobs.set(job.id, new JobProcess({ events, outbox, shown }, job))
    if (!leaseEnd) fence()
  },
  stop: ({ id }: { id: string }) => void (copies.get(id) ?? jobs.get(id))?.stop(),
  signal: ({ id, signal }: { id: string; signal: NodeJS.Signals }) => jobs.get(id)?.signal(signal),
  read: ({ id, at }: { id: string; at: number }) => jobs.get(id)?.log.read(at),
  input: ({ id, bytes }: { id: string; bytes: Uint8Array | undefined }) =>
    jobs.get(id)?.input(bytes) ?? false,
  /** The end of the node's lease by the clock of the machine, so that a late message does not extend it. */
  lease: ({ untilMs }: { untilMs: number }) => {
    clearTimeout(leaseEnd)
    leaseEnd = setTimeout(fence, Math.max(0, untilMs - machineMs()))
  },
  tokens: (params: { tokens: MemberCredentials }) => {
    if (tokens.set(params.tokens)) server.closeOldLinks()
  },
  shutdown: () => process.exit(0),
}

export type RelayMethods = typeof methods

node.serve(methods)
reportLimitsTo((counted) => node.tell('limit', counted))
process.on('message', node.receive)
process.once('disconnect', () => process.exit(0))
// The guard does not know the sessions that have begun since the last measurement.
process.once('exit', () => {
  for (const { program } of [...copies.values(), ...jobs.values()]) program?.signal('SIGKILL')
})
// The node decides the order in which processes end.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.on(signal, () => {})
