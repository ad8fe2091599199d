/** A program that nodes run as it is: a server that listens on `$PORT`, or a background process. */
import { z } from 'zod'
import { COPIES_MAX } from './plain.ts'
import { id, integer, label, ms, oneOrMore } from './values.ts'

const COUNT_MAX = 256
const STOP_SIGNALS = ['SIGTERM', 'SIGINT', 'SIGQUIT', 'SIGHUP', 'SIGUSR1', 'SIGUSR2'] as const

const argument = z
  .string()
  .max(16_384)
  .refine((text) => !text.includes('\0'), 'must not have a zero byte')

/** A string runs in a shell, and a list does not. */
export const commandLine = z.union([
  argument.refine((text) => text.trim() !== '', 'must name a program, as in `npm start`'),
  z
    .array(argument)
    .min(1)
    .max(1_000)
    .refine(([program]) => program !== '', 'must begin with a program, as in `[node, server.js]`'),
])

export type CommandLine = string | readonly string[]

/** The keys that a route can have itself. */
export const routeCommandKeys = {
  command: commandLine.describe(
    'A program that listens on the port in the variable `PORT`, such as `npm start`. A string runs in a shell, and a list does not. It runs in the top folder of the project (docs/reference/commands.md).',
  ),
  env: z
    .record(z.string().regex(/^[A-Za-z_]\w*$/, 'is not a valid name of a variable'), argument)
    .optional()
    .describe('Variables beyond those of tasks. `$PORT` in a value stands for the port.'),
  behindFirewall: z
    .boolean()
    .optional()
    .describe(
      '`true`: your own firewall closes the ports of the copies to other machines. Absent: where Aries cannot close them, a push or deploy refuses a program behind `auth`, `allow`, `deny` or `clientAuth` that listens on more than loopback.',
    ),
  probes: z
    .boolean()
    .optional()
    .describe(
      '`false`: a copy without `readyPath` is ready when it accepts connections, and a silent copy is neither avoided nor replaced. Absent: `true`, unless only TCP listeners use the command.',
    ),
}

export const commandSchema = z.strictObject({
  ...routeCommandKeys,
  copies: z
    .union([integer(1, COPIES_MAX), z.literal('auto')])
    .default(1)
    .describe(
      'Copies of the program on each node. `auto`: each node adds copies while requests wait for them and more copies help, and ends idle copies. Copies share no memory.',
    ),
  copiesMax: integer(1, COPIES_MAX)
    .optional()
    .describe(`With \`copies: auto\`, the most copies on each node. Absent: ${COPIES_MAX}.`),
  count: integer(1, COUNT_MAX)
    .optional()
    .describe(
      'Copies in the whole cluster, in place of `copies`. Each starts on the node where it costs least, and elsewhere when that node fails. With 1, two copies never run at once. Absent: each node runs `copies`.',
    ),
  pin: oneOrMore(id, 1_000)
    .optional()
    .describe('Ids of the only nodes that run the program. Default: all.'),
  protocol: z
    .enum(['http', 'h2c'])
    .default('http')
    .describe('What the program speaks with routes. `h2c`: HTTP/2 without TLS, as for gRPC.'),
  readyPath: z
    .string()
    .regex(/^\/[!-~]*$/, 'must begin with / and be printable ASCII')
    .optional()
    .describe(
      'A new copy is ready when a GET of this path has a status below 400. The request has `health.host` or the host of the route. Absent: `health.path` with its `expect`, or else any answer to a probe.',
    ),
  startTimeoutMs: ms
    .default(60_000)
    .describe('Maximum time in milliseconds for a new copy to become ready.'),
  stopSignal: z
    .enum(STOP_SIGNALS)
    .default('SIGTERM')
    .describe('The signal that an old copy gets, once, when its responses have ended.'),
  stopTimeoutMs: ms
    .default(30_000)
    .describe('Time in milliseconds after `stopSignal` at which the processes are killed.'),
  lifecycle: z
    .enum(['start-first', 'stop-first'])
    .optional()
    .describe(
      '`start-first`: a new copy starts while the old one serves. `stop-first`: the old one ends first, and requests wait meanwhile. Default: `stop-first` with `count: 1`, or if the command has one copy on one node and `push.linkedFolders` has more than caches, otherwise `start-first`.',
    ),
})

export const backgroundSchema = z.strictObject({
  command: commandLine.describe(
    'The program, such as `node mailer.js`. A string runs in a shell, and a list does not. It runs in the top folder of the project.',
  ),
  count: integer(0, COUNT_MAX)
    .default(1)
    .describe(
      'Copies in the whole cluster. Each starts on the node where it costs least, and elsewhere when that node fails. With 1, two copies never run at once.',
    ),
  env: routeCommandKeys.env.describe('Variables beyond those of tasks.'),
  pin: commandSchema.shape.pin,
  stopSignal: commandSchema.shape.stopSignal.describe('The signal that an old copy gets, once.'),
  stopTimeoutMs: commandSchema.shape.stopTimeoutMs,
  lifecycle: commandSchema.shape.lifecycle.describe(
    'Whether a new copy starts before or after the old one has ended. Default: `stop-first` with `count: 1`, otherwise `start-first`.',
  ),
})

export const commandsSchema = z
  .record(label, z.union([commandLine, backgroundSchema]))
  .optional()
  .describe(
    'Background processes without a port, such as the consumers of a queue, by name. A command line alone runs as exactly one copy in the cluster (docs/reference/commands.md).',
  )

export type CommandSettings = z.output<typeof commandSchema>

/** A command as nodes run it. */
export interface CommandConfig extends Omit<CommandSettings, 'pin'> {
  readonly name: string
  /** Undefined: all nodes. */
  readonly pin: readonly string[] | undefined
  /** Absolute path of the top of the project or release. */
  readonly cwd: string
  /** It is an entry of `commands`, and has no port. */
  readonly isBackground?: true
  /** The release on trial lacks the command, but fronts still send to it. */
  readonly isRemoved?: boolean
}
