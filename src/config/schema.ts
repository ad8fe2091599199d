/**
 * The schema of `config/aries.yaml` and `config/cluster.yaml`. Types, validation,
 * `config/*.schema.json` and `docs/reference/config.md` derive from it. Every limit has a finite
 * default.
 */

import { z } from 'zod'
import { FINISH_TIMEOUT_MS } from '../base/finish-time.ts'
import { KEYS_MAX } from '../base/keys.ts'
import type { ProjectVariables } from '../base/project-variables.ts'
import type { Project } from './project.ts'
import { balanceSchema } from './schema/balance.ts'
import { certificateSchema } from './schema/certificate.ts'
import { type ClassConfig, classesSchema, resourcesSchema } from './schema/classes.ts'
import { type CommandConfig, commandsSchema } from './schema/command.ts'
import { accessLogSchema, frontSchema } from './schema/front.ts'
import { healthSchema, outliersSchema } from './schema/health.ts'
import { listenerSchema } from './schema/listeners.ts'
import type { frontEntrySchema, mapSchema, nodeEntrySchema } from './schema/map.ts'
import {
  adminSchema,
  callsSchema,
  deploySchema,
  devSchema,
  hostSchema,
  jobsSchema,
  moveSchema,
  placementSchema,
  poolSchema,
  releasesSchema,
} from './schema/members.ts'
import { type CodeStart, type PushedFiles, pushSchema } from './schema/push.ts'
import { routeSchema } from './schema/routes.ts'
import { schedulesSchema } from './schema/schedules.ts'
import { sshSchema } from './schema/ssh.ts'
import { type BackendSettings, backendsSchema } from './schema/upstreams.ts'
import { ms, port } from './schema/values.ts'

export const configSchema = z
  .strictObject({
    map: z
      .string()
      .default('./cluster.yaml')
      .describe(
        'Path of the cluster file. A single front without tasks or workers needs none, and is then called `f1`.',
      ),
    ssh: sshSchema,
    key: z
      .union([z.string(), z.array(z.string()).min(1).max(KEYS_MAX)])
      .default('')
      .describe(
        'Cluster key: at least 16 characters, the same on every member. It authenticates members, and encrypts what they tell each other. Of a list, the first is used and all are accepted. It may be empty only while every member is on loopback.',
      ),
    keyFile: z
      .string()
      .optional()
      .describe(
        'File with one cluster key per line, instead of `key`; relative to this file, mode 600 (440 if root owns it). The lines act as a list in `key`. It is reloaded when it changes, and `aries keys rotate` writes it.',
      ),
    certificate: certificateSchema.optional(),
    encryption: z
      .enum(['preferred', 'required'])
      .optional()
      .describe(
        'Encryption between machines, by the cluster key. `required`: members refuse plain connections from other machines, and encrypt the private keys of ACME in the store. `preferred`: they only encrypt the connections that they open. Default: `required`.',
      ),
    store: z
      .string()
      .default('sqlite:../data/aries.db')
      .describe(
        'The database with the state and the owner of each worker: `sqlite:<file>`, relative to this file, for one machine; `postgres://user:password@host/db` for several (TLS and limits: docs/reference/postgresql.md).',
      ),
    listeners: z
      .array(listenerSchema)
      .min(1)
      .describe('Addresses where the fronts accept clients.'),
    routes: z
      .array(routeSchema)
      .default([])
      .describe(
        'An HTTP request takes the first route that matches. Required if a listener accepts HTTP.',
      ),
    backends: backendsSchema,
    commands: commandsSchema,
    cloudflare: z
      .string()
      .optional()
      .describe(
        'A project for Cloudflare Workers: its folder or its wrangler file, relative to this file. It gets the requests that no route takes, and its Durable Objects are workers. With it, limits default to those of Cloudflare, and local time is UTC (docs/reference/durable-objects.md).',
      ),
    locale: z
      .enum(['cloudflare', 'system'])
      .optional()
      .describe(
        'The time zone and locale of all tasks and workers. `cloudflare`: UTC and English. `system`: the settings of the machine, also for a Cloudflare project. Default: `cloudflare` with a project, else `system`.',
      ),
    gossip: z
      .strictObject({
        preset: z
          .enum(['auto', 'lan', 'wan', 'local', 'quick'])
          .default('auto')
          .describe(
            'Timing of failure detection. `auto`: `local` if all members of the cluster file have the same loopback address, and otherwise `lan`. `lan`: detects a dead machine in about 3 s, and tolerates short pauses. `local`: in half a second; for machines at one switch that never pause. `quick`: in a quarter of a second; for a quiet network and CPUs that are never busy. `wan`: for members in distant locations.',
          ),
        port: port
          .optional()
          .describe('Without a cluster file: port of gossip, at 127.0.0.1. Default: 7100.'),
      })
      .prefault({})
      .describe('Failure detection between members.'),
    sickMembers: z
      .enum(['leave', 'warn'])
      .default('leave')
      .describe(
        'What a member does that is far slower, or fails far more often, than its peers. `leave`: it hands over its workers or virtual IPs, and returns after a pause. `warn`: it stays, and `aries status` and the metrics name it (docs/reference/sick-members.md).',
      ),
    finishTimeoutMs: ms
      .default(FINISH_TIMEOUT_MS)
      .describe(
        'Time in milliseconds for downloads, uploads and streamed responses to finish in a deploy, move, drain, stop or restart (docs/reference/running-work.md).',
      ),
    front: frontSchema,
    balance: balanceSchema,
    accessLog: accessLogSchema,
    health: healthSchema,
    outliers: outliersSchema,
    pool: poolSchema,
    host: hostSchema,
    classes: classesSchema,
    resources: resourcesSchema,
    schedules: schedulesSchema,
    calls: callsSchema,
    move: moveSchema,
    deploy: deploySchema,
    push: pushSchema,
    releases: releasesSchema.optional(),
    placement: placementSchema,
    jobs: jobsSchema,
    dev: devSchema,
    admin: adminSchema,
    log: z
      .strictObject({
        level: z
          .enum(['trace', 'debug', 'info', 'warn', 'error', 'fatal', 'silent'])
          .default('info')
          .describe('Minimum log level. The environment variable ARIES_LOG overrides it.'),
      })
      .prefault({})
      .describe('Logging.'),
  })
  .describe('The configuration of Aries.')

export type NodeEntry = z.output<typeof nodeEntrySchema>
export type FrontEntry = z.output<typeof frontEntrySchema>
export type ClusterMap = z.output<typeof mapSchema>
export type WrittenListener = z.output<typeof listenerSchema>
export type WrittenRoute = z.output<typeof routeSchema>
export type ConfigFile = z.output<typeof configSchema>

/** A group of servers. The loader copies a named one into each route and listener that uses it. */
export type Backend = BackendSettings & {
  /** Its name in `backends`. */
  readonly backend?: string | undefined
  /** Set if the servers are the copies of a command. Its only upstream is then `commandUrl`. */
  readonly program?: Pick<CommandConfig, 'name' | 'protocol'> | undefined
  /** By URL: the names of the servers that other backends check differently. */
  readonly serverNames?: Readonly<Record<string, string>>
  /** By URL: the name that `sticky` hashes. See `withStickyNames`. */
  readonly stickyNames?: Readonly<Record<string, string>>
}

type WithBackend<T> = T extends { upstreams: unknown } ? Omit<T, keyof Backend> & Backend : T

export type SniRule = Pick<
  Extract<WrittenListener, { sni: unknown }>['sni'][number],
  'names' | 'alpn'
> &
  Backend

type WithRules<T> = T extends { sni: unknown } ? Omit<T, 'sni'> & { sni: SniRule[] } : T

export type Listener = WithRules<WithBackend<Exclude<WrittenListener, { backend: string }>>>

/** A route with lists becomes one route for each path and host. */
type WithOnePath<T> = T extends unknown
  ? Omit<T, 'path' | 'host'> & {
      /** A regular expression has a `~` before it. */
      path: string
      host?: string | undefined
      /** The position in the file, which the routes of a list share. See `positionOf`. */
      position?: number
      /** See `nameOfRoute`. */
      name?: string
      /** Only clients with a certificate reach it, although the front has other clients, too. */
      needsCertificate?: true
    }
  : never

export type Route = WithOnePath<
  WithBackend<Exclude<WrittenRoute, { backend: string } | { file: string } | { command: unknown }>>
>

export type { ClassConfig, ClassOptions, Near } from './schema/classes.ts'
export type { Schedule } from './schema/schedules.ts'

export type GossipPreset = Exclude<ConfigFile['gossip']['preset'], 'auto'>

/** The name of a task or a worker class: the file name of its module without the extension. */
export type ModuleName = string

/** A validated configuration as the processes use it. All paths are absolute. */
export interface Config
  extends Omit<
    ConfigFile,
    'map' | 'classes' | 'commands' | 'key' | 'keyFile' | 'routes' | 'listeners' | 'push'
  > {
  readonly gossip: ConfigFile['gossip'] & { readonly preset: GossipPreset }
  routes: Route[]
  listeners: Listener[]
  push: Omit<ConfigFile['push'], 'linkedFolders'> & { linkedFolders: string[] }
  /** The files of users that `routes` contain. */
  readonly userFiles?: readonly string[]
  readonly userFileWarnings?: readonly string[]
  /** Absolute path of the configuration file. */
  readonly file: string
  /** See `ConfigDocument.fingerprint`. */
  readonly fingerprint?: number
  /** The pushed release that it comes from. */
  readonly release?: string
  /** The release that has its modules: an earlier one, if only the configuration has changed since. */
  readonly codeRelease?: string
  /** With `release`. It belongs to `codeRelease`. */
  readonly codeStart?: CodeStart
  /** With `release`: those of `aries env`. Only a deploy gives other values to the code. */
  readonly variables?: ProjectVariables
  /** With `release`: a push brings it and can still be refused, unlike a rollback. */
  readonly isNew?: boolean
  /** With `release`: where that stored release asks for a behaviour that Aries does not have. */
  readonly upgradeNotes?: readonly string[]
  /** With `release`: an earlier Aries has run its tasks and workers in the directory of the member. */
  readonly hasLostDirectory?: boolean
  /** With `release`. */
  readonly pushedFiles?: PushedFiles
  /** With `release`: the machine's own configuration and cluster file. */
  readonly machineFiles?: readonly string[]
  /** `store` is that of the machine's own configuration, and not that of the release. */
  readonly hasMachineStore?: boolean
  readonly mapFile: string
  /** `mapFile` does not exist, and the cluster is one front. */
  readonly isStandalone?: boolean
  readonly map: ClusterMap
  /** The cluster keys. The first is used, all are accepted. Empty: messages are not encrypted. */
  readonly keys: readonly string[]
  /** The members have made `keys`, and lose them when all stop. */
  readonly areKeysOnlyInMemory?: boolean
  /** Absolute path of `keyFile`. Undefined: the keys are in the configuration. */
  readonly keyFile: string | undefined
  /** See `secretVariablesOf`. */
  readonly secretVariables?: readonly string[]
  readonly project?: Project | undefined
  /** Task name → absolute path of its module. */
  readonly tasks: ReadonlyMap<ModuleName, string>
  /** By name: the background processes, and the commands that routes and listeners use. */
  readonly commands?: ReadonlyMap<string, CommandConfig>
  /** Worker class → its module and options. */
  readonly classes: ReadonlyMap<ModuleName, ClassConfig>
}
