/** The settings of one worker class. */
import { z } from 'zod'
import type { Schedule } from './schedules.ts'
import { id, integer, ms, quantity, stateBytes } from './values.ts'

/** Milliseconds; 0 means never. */
export const sleepAfterMs = quantity('ms', 0, 86_400_000)

const nearSchema = z
  .union([
    z.strictObject({
      class: z.string().describe('Near the worker of that class with the same key.'),
    }),
    z.strictObject({ worker: z.string().describe('Near that worker: `class/key`.') }),
    z.strictObject({ node: id.describe('Near that node.') }),
    z.strictObject({ resource: z.string().describe('Near a node that has the resource.') }),
  ])
  .describe(
    'Preferred place of each worker. A worker goes elsewhere if the load of the preferred node exceeds that of others by half of its capacity.',
  )

const pinSchema = z
  .union([id, z.array(id).min(1).max(1_000)])
  .describe('Ids of the only nodes that run these workers. Default: all.')

const lifecycleSchema = z
  .enum(['start-first', 'stop-first'])
  .describe(
    'How a deploy or a move restarts an application of `workerFromNode` (docs/reference/node-applications.md). `start-first`: the new process loads while the old one serves. `stop-first`: the old one exits first, and requests wait meanwhile. Default: `stop-first` if the class has `isolation: process` and all its routes have a constant `key`, otherwise `start-first`.',
  )

export type Lifecycle = z.output<typeof lifecycleSchema>

/** Placement of the workers of a class. */
const placeShape = {
  near: nearSchema.optional(),
  pin: pinSchema.optional(),
  spread: z
    .boolean()
    .default(false)
    .describe('Spreads the workers evenly over the nodes, unless their loads differ much.'),
  stay: z
    .boolean()
    .default(false)
    .describe(
      'Excludes the workers from rebalancing. Only a drain, a node that is sick or runs out of memory, `pin` or an operator moves them.',
    ),
  perNodeMax: integer(1)
    .optional()
    .describe('Maximum workers of the class on one node. Default: no limit.'),
}

export const classSchema = z
  .strictObject({
    worker: z
      .string()
      .optional()
      .describe('Module of the class. Needed only if no route or schedule names it.'),
    queueMax: integer(1).optional().describe('Overrides `host.queueMax`.'),
    requestTimeoutMs: ms
      .optional()
      .describe(
        'Maximum time of a turn, and of the wait for it, in milliseconds; then the request gets 504. `front.responseTimeoutMs` limits the sum of both. Default: `host.requestTimeoutMs`.',
      ),
    stateBytesMax: stateBytes
      .optional()
      .describe('Overrides `host.stateBytesMax`, in bytes. The database does not count.'),
    sqlBytesMax: quantity('B', 65_536, 10_737_418_240)
      .default(1_073_741_824)
      .describe(
        'Maximum size of the database of a worker, in bytes. A turn that exceeds it is rolled back.',
      ),
    readsMax: integer(1, 1_000)
      .default(1)
      .describe(
        'Maximum GET and HEAD requests that one worker handles concurrently. Above 1, these requests must not change state or send anything.',
      ),
    standby: integer(0, 1)
      .default(0)
      .describe(
        'Nodes that keep a replica of each worker in memory, so that a failover need not load it from the store. Costs memory, and traffic for each commit.',
      ),
    isolation: z
      .enum(['shared', 'process'])
      .default('shared')
      .describe(
        '`shared`: workers share `host.processes`. `process`: each has its own, so a crash or an endless turn affects no other. That costs about 60 MB, and a third of a second to start.',
      ),
    memoryMb: quantity('MiB', 64)
      .optional()
      .describe(
        'With `isolation: process`: heap limit of the process of each worker, in MiB. Default: `host.memoryMb`.',
      ),
    lifecycle: lifecycleSchema.optional(),
    stopTimeoutMs: ms
      .default(30_000)
      .describe(
        'Maximum time in milliseconds for an application of `workerFromNode` to save and exit, counted from the end of its last response. With `stop-first`, it counts from SIGTERM.',
      ),
    sessions: z
      .literal('durable')
      .optional()
      .describe(
        '`durable`: WebSockets stay open when the process or node of their worker fails. A change takes effect when a worker opens again. Default: `static sessions` of the class.',
      ),
    ...placeShape,
    sleepAfterMs: sleepAfterMs
      .optional()
      .describe(
        'Overrides `host.sleepAfterMs`, in milliseconds. An application with `stop-first` never sleeps.',
      ),
  })
  .describe('Limits and placement of the workers of one class.')

export const classesSchema = z
  .record(z.string(), classSchema)
  .default({})
  .describe(
    'Limits and placement of each worker class, by the file name of its module. Changes take effect at once.',
  )

export const resourcesSchema = z
  .record(z.string(), z.array(id).min(1).max(1_000))
  .default({})
  .describe(
    'Names of resources, such as a disk or a device, each with the nodes that have it. Used by `near`.',
  )

/** The preferred place of the workers of a class. */
export type Near = z.output<typeof nearSchema>

export type ClassOptions = z.input<typeof classSchema>

/** The options whose defaults come from `host`. */
type HostDefaults = Readonly<
  Record<
    'queueMax' | 'requestTimeoutMs' | 'sendBytesMax' | 'sleepAfterMs' | 'stateBytesMax',
    number
  >
>

type Options = Omit<
  z.output<typeof classSchema>,
  'worker' | 'pin' | 'memoryMb' | 'lifecycle' | keyof HostDefaults
>

/** A worker class with its options. */
export interface ClassConfig extends HostDefaults, Readonly<Options> {
  /** Absolute path of its module. */
  readonly file: string
  /** Undefined: as for other host processes. */
  readonly memoryMb?: number | undefined
  /** Node ids. Absent: any node. */
  readonly pin?: readonly string[]
  readonly schedules?: readonly Schedule[]
  /** It applies only if the class is of `workerFromNode`, which only its loaded module shows. */
  readonly lifecycle: Lifecycle
}

/** `files`: the module of each class. `withFixedKey`: the classes whose routes all have a constant key. */
export function resolveClasses(
  files: ReadonlyMap<string, string>,
  host: HostDefaults & Partial<Pick<ClassConfig, 'memoryMb'>>,
  options: Readonly<Record<string, ClassOptions>>,
  schedules: ReadonlyMap<string, readonly Schedule[]> = new Map(),
  withFixedKey: ReadonlySet<string> = new Set(),
): Map<string, ClassConfig> {
  const { sendBytesMax } = host
  return new Map(
    Array.from(files, ([name, file]) => {
      const {
        worker: _,
        pin,
        lifecycle,
        memoryMb = host.memoryMb,
        queueMax = host.queueMax,
        requestTimeoutMs = host.requestTimeoutMs,
        sleepAfterMs = host.sleepAfterMs,
        stateBytesMax = host.stateBytesMax,
        ...own
      } = classSchema.parse(Object.hasOwn(options, name) ? options[name] : {})
      const limits = { memoryMb, queueMax, requestTimeoutMs, sleepAfterMs, stateBytesMax }
      // Such an application usually keeps its data in memory, and reads what its predecessor has saved.
      const isSingleCopy = own.isolation === 'process' && withFixedKey.has(name)
      const config: ClassConfig = {
        ...own,
        ...limits,
        file,
        sendBytesMax,
        lifecycle: lifecycle ?? (isSingleCopy ? 'stop-first' : 'start-first'),
        ...(pin && { pin: [pin].flat() }),
        ...(schedules.has(name) && { schedules: schedules.get(name)! }),
      }
      return [name, config]
    }),
  )
}
