import { resolve } from 'node:path'
import { AriesError } from '../../base/errors.ts'
import { findConfig } from '../../config/find.ts'

/** Address of the admin API without a configuration. */
export const ADMIN_DEFAULT = '127.0.0.1:7300'

export interface ReadOptions {
  /** host:port of the admin API to ask. */
  readonly admin: string
  readonly json?: boolean
}

export interface FinishOptions extends ReadOptions {
  /** `--finish-timeout`, in milliseconds. */
  readonly finishTimeout?: number
}

export interface ConfigOptions {
  readonly config?: string
  readonly map?: string
}

/** The configuration file: the named one, or the first found from the current folder upwards. */
export function configFileOf(options: ConfigOptions): string {
  const file = options.config ? resolve(options.config) : findConfig(process.cwd())
  if (file !== undefined) return file
  throw new AriesError(
    'ARIES_E_CONFIG',
    `there is neither config/aries.yaml nor a wrangler file in ${process.cwd()} or above it; name one with --config, write an aries.yaml for a load balancer (docs/guides/quick-start.md), or create a project with \`aries init\``,
  )
}

/** `options.map` as an absolute path, in the form that `loadConfig` takes. */
export function mapFileOf(options: ConfigOptions): { mapFile?: string } {
  return options.map ? { mapFile: resolve(options.map) } : {}
}
