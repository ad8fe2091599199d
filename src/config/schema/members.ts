/** Configuration of the nodes: tasks, workers, moves, placement, jobs, the admin API. */
import { z } from 'zod'
import { isLoopback, isSubnet, parseUpstream } from '../../base/address.ts'
import { sleepAfterMs } from './classes.ts'
import {
  certificateFiles,
  integer,
  ms,
  msOrNone,
  port,
  quantity,
  stateBytes,
  text,
} from './values.ts'

/** Section of the jobs: `aries run`. */
export const jobsSchema = z
  .strictObject({
    folders: z
      .array(text)
      .max(100)
      .default([])
      .describe(
        'Folders whose modules `aries run` may run, subfolders included, relative to this file. Every node must have them at the same path. Empty: jobs are disabled.',
      ),
    output: text
      .default('../data/jobs')
      .describe('Folder where the nodes store the output of jobs, relative to this file.'),
    environment: z
      .array(z.string().regex(/^[A-Za-z_][A-Za-z0-9_]*$/))
      .max(100)
      .default([])
      .describe(
        'Environment variables of the node that its jobs receive, in addition to PATH, HOME, USER, LANG, LC_ALL, TZ, TMPDIR and NODE_ENV.',
      ),
    cpu: z
      .number()
      .min(0.01)
      .max(1_024)
      .optional()
      .describe(
        'Cores that the jobs of one node may reserve. Jobs wait until a node has enough. Default: all.',
      ),
    queueMax: integer(1, 10_000)
      .default(1_000)
      .describe('Maximum queued jobs in the whole cluster. Further jobs are refused at once.'),
    outputBytesMax: quantity('B', 65_536, 10_737_418_240)
      .default(16_777_216)
      .describe('Maximum output stored per job, in bytes. Older output is deleted.'),
    keep: integer(1, 10_000)
      .default(500)
      .describe(
        'Finished jobs that are kept, with their output. Each scheduled command keeps its last ten runs besides.',
      ),
    keepHours: quantity('h', 1, 8_760)
      .default(168)
      .describe('Maximum time that a finished job is kept, counted from its start.'),
    graceMs: ms
      .default(5_000)
      .describe(
        'Time in milliseconds between SIGTERM and SIGKILL when a job is killed or its node stops.',
      ),
    drainMs: ms
      .default(10_000)
      .describe('Maximum time in milliseconds that a drain waits for the jobs of the node.'),
  })
  .prefault({})
  .describe('Limits of the jobs that `aries run` starts.')

// Section `admin`: access to the admin API.

/** Paths that reveal only that a member is running, and its metrics. */
const OPEN_PATHS = ['/healthz', '/readyz', '/metrics'] as const

export const adminSchema = z
  .strictObject({
    port: port
      .optional()
      .describe('Without a cluster file: port of the admin API, at 127.0.0.1. Default: 7300.'),
    password: z
      .string()
      .regex(/^(?:|.{8,200})$/, 'must have 8 to 200 characters')
      .default('')
      .describe(
        'Password for read access from other machines, which need `tls`, or through a proxy: HTTP Basic with any user name. It gives access to the status page and its tables, but not to worker state or jobs, and allows no changes. Empty: no password access.',
      ),
    open: z
      .array(z.enum(OPEN_PATHS))
      .default([...OPEN_PATHS])
      .describe('Paths that need no authentication. With `ssh`, the default lacks `/metrics`.'),
    monitoring: z
      .strictObject({
        from: z
          .array(
            z.string().refine(isSubnet, 'must be an IP address or a subnet, such as 10.0.0.0/8'),
          )
          .min(1)
          .max(100)
          .describe('Addresses and subnets that may connect.'),
        portOffset: integer(1, 64_000)
          .default(600)
          .describe('The port of a member is its admin port plus this number.'),
      })
      .optional()
      .describe(
        'A further port of each member, on all addresses of its machine, that serves only `/readyz` and `/metrics`. For Prometheus, or the load balancer of a cloud.',
      ),
    tls: z
      .strictObject(certificateFiles)
      .optional()
      .describe(
        'Certificate for browsers and dashboards that use `https`. Changed files are reloaded. Members and `aries` need none.',
      ),
    loopback: z
      .boolean()
      .optional()
      .describe(
        'What requests from this machine over a loopback address may do without a login. Absent: they read the page and the lists; state, output and changes need the key, or without a key root or the user of the member. `true`: every user of the machine reads and changes all state. `false`: the page and the lists need the key or the password, too, if one is set; this is the default with `ssh`.',
      ),
  })
  .prefault({})
  .describe('Access to the admin API. The cluster key gives full access.')

/** Section of `aries dev`. */
const EXAMPLE = 'http://127.0.0.1:9001'

function isLocal(url: string): boolean {
  const upstream = parseUpstream(url, 'http')
  return upstream?.scheme === 'http' && !upstream.socketPath && isLoopback(upstream.host)
}

export const DEV_PORT_DEFAULT = 8080

export const devSchema = z
  .strictObject({
    upstreams: z
      .array(
        z.string().refine(isLocal, `must be an http address of this machine, as in ${EXAMPLE}`),
      )
      .max(20)
      .default([])
      .describe(
        'Addresses at which `aries dev` starts demo servers that echo requests, if nothing listens there.',
      ),
    port: port
      .default(DEV_PORT_DEFAULT)
      .describe(
        'In a project with `ssh`: the port at which `aries dev` serves the site, in place of 443 or 80.',
      ),
    before: z
      .boolean()
      .default(false)
      .describe('Whether `aries dev` runs `push.before` when it starts, on this computer.'),
    restartCommands: z
      .boolean()
      .default(true)
      .describe(
        'Whether `aries dev` restarts the commands when you save a source file. `false`: for a program that reloads itself, such as `next dev`.',
      ),
  })
  .prefault({})
  .describe('Settings of `aries dev`.')

export const TRIAL_MS_DEFAULT = 30_000

export const deploySchema = z
  .strictObject({
    trialMs: msOrNone
      .default(TRIAL_MS_DEFAULT)
      .describe(
        'How long `aries deploy` and `aries push` test new code with real traffic. Code that is clearly worse than the old code is undone (docs/reference/deploys.md). 0: no trial. `--trial` overrides it, and it does not apply under `aries dev`.',
      ),
  })
  .prefault({})
  .describe('Deploys of new code.')

export const releasesSchema = z
  .strictObject({
    folder: text.describe(
      'Folder on this machine, relative to this file. The releases are kept in its subfolder `releases/`. In a pushed configuration, relative paths of the store, logs, job output and Unix sockets resolve as if the project were in this folder.',
    ),
  })
  .describe(
    'Makes this machine accept code and configuration from `aries push` (docs/reference/releases.md). It needs a cluster key, and is ignored in a pushed project and under `aries dev`.',
  )

export const poolSchema = z
  .strictObject({
    threads: integer(1, 256)
      .optional()
      .describe(
        'Shared threads of a node, each of which runs many tasks. As many exclusive threads run new and CPU-bound tasks one at a time. Default: one per core, and at most one per 128 MiB of memory.',
      ),
    taskTimeoutMs: ms
      .default(10_000)
      .describe(
        'Maximum time in milliseconds for a task to respond, counted from the last part of the request body that it reads. The response body may take longer. A thread is terminated only if its task blocks it for this time, or for 2 s if other tasks share the thread.',
      ),
    taskMemoryMb: quantity('MiB', 16, 65_536)
      .default(256)
      .describe('Heap limit of one task thread, in MiB. A task that exceeds it is terminated.'),
    queueMax: integer(1)
      .default(1_000)
      .describe('Maximum tasks that wait for a thread of their own. Further tasks get 503.'),
    bodyBytesMax: quantity('B', 0)
      .optional()
      .describe(
        'Maximum request body of a task, in bytes. Bodies are streamed. Default: `front.bodyBytesMax`.',
      ),
  })
  .prefault({})
  .describe('Limits of tasks, per node.')

export const hostSchema = z
  .strictObject({
    processes: z
      .union([
        z
          .string()
          .regex(/^auto$/, 'must be `auto` or a whole number from 1 to 40')
          .pipe(z.literal('auto')),
        integer(1, 40),
      ])
      .default(1)
      .describe(
        'Host processes that share the workers of a node; each uses one core. `auto`: as many as the load needs, at most one per core and one per 256 MiB of memory. Workers in different processes do not share module variables.',
      ),
    requestTimeoutMs: ms
      .default(30_000)
      .describe("Maximum time of a worker's turn, in milliseconds."),
    sleepAfterMs: sleepAfterMs
      .default(60_000)
      .describe(
        'Idle time in milliseconds after which a worker is unloaded from memory; 0: never.',
      ),
    sleepersMax: integer(0)
      .default(10_000)
      .describe(
        'Maximum sleeping workers that a node keeps, at about 3 KB each. Beyond that, the longest sleepers stay only in the store. Workers with WebSockets do not count.',
      ),
    queueMax: integer(1)
      .default(1_000)
      .describe('Maximum events in the mailbox of one worker. Further events get 503.'),
    bodyBytesMax: quantity('B', 0)
      .default(10_485_760)
      .describe(
        'Maximum request body of a worker, in bytes. It is held in memory, and twice if the worker reads it whole.',
      ),
    messageBytesMax: quantity('B', 1)
      .default(1_048_576)
      .describe(
        'Maximum WebSocket message, in bytes. A longer one closes the connection with 1009, and one of over 1,024 frames with 1008.',
      ),
    sendBytesMax: quantity('B', 1, 67_108_864)
      .default(33_554_432)
      .describe(
        'Maximum WebSocket message that a worker may send, in bytes. `send` throws for a longer one.',
      ),
    stateBytesMax: stateBytes
      .default(268_435_456)
      .describe(
        'Maximum state of one worker, in bytes as stored. A turn that exceeds it is rolled back and its request gets 500.',
      ),
    memoryMb: quantity('MiB', 64)
      .optional()
      .describe(
        'Heap limit of a host process, in MiB. Default: half of the memory that the node may use, but at most 2,048.',
      ),
    spare: z
      .boolean()
      .default(true)
      .describe(
        'Keeps a spare host process on each node that has had a worker, for a quick restart after a crash. Costs about 45 MB. `aries dev` keeps none. After an accepted trial, the next spare starts within 12 s.',
      ),
    leaseMs: ms
      .default(5_000)
      .describe(
        'How long a node that loses the store still serves reads, in milliseconds. Then other nodes take over its workers. If they have lost the store, too, the workers pause until it is back.',
      ),
  })
  .prefault({})
  .describe('Limits of workers, per node.')

export const callsSchema = z
  .strictObject({
    timeoutMs: ms
      .default(15_000)
      .describe(
        'Default timeout of a call, in milliseconds. It includes the time to find the owner.',
      ),
    perWorkerMax: integer(1)
      .default(1_000)
      .describe(
        'Maximum concurrent calls from one worker or task thread. Further calls fail at once.',
      ),
    inFlightMax: integer(1)
      .default(10_000)
      .describe(
        'Maximum concurrent calls from one host process or task thread. Further calls fail at once.',
      ),
  })
  .prefault({})
  .describe('Calls from workers and tasks to workers.')

export const moveSchema = z
  .strictObject({
    fenceTimeoutMs: ms
      .default(500)
      .describe(
        'Maximum pause in milliseconds of a moving worker; then the move is aborted. Connecting to the target node has the same limit, but at least 2 s.',
      ),
    copyTimeoutMs: ms
      .default(60_000)
      .describe(
        'Maximum time in milliseconds to copy each 256 MB of state. The worker serves meanwhile.',
      ),
    turnBudgetMs: ms
      .default(2_000)
      .describe(
        'Maximum wait in milliseconds for the running turn; then the move is aborted. A deploy, a drain and `aries move` add `requestTimeoutMs` of the class. If `stop` takes over half of this time, its changes are dropped.',
      ),
    concurrency: integer(1, 64)
      .default(8)
      .describe('Maximum concurrent moves of a node in a deploy or drain. A busy node runs fewer.'),
  })
  .prefault({})
  .describe('Live moves of workers.')

export const placementSchema = z
  .strictObject({
    candidates: integer(1, 64)
      .default(3)
      .describe(
        'Random nodes that are compared to place a worker. A small number keeps members from all choosing the same.',
      ),
    rebalanceIntervalMs: ms
      .default(1_000)
      .describe(
        'Interval in milliseconds at which a node looks for workers that would cost less elsewhere.',
      ),
    hysteresis: z
      .number()
      .min(0)
      .max(10)
      .default(0.04)
      .describe(
        'Minimum fraction of the placement cost that a rebalancing move must save. 0.04 corresponds to a load difference of 6 % of a node. A lower value balances better, with more moves.',
      ),
  })
  .prefault({})
  .describe('Placement of workers on nodes.')
