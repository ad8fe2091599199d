/** The interface between `aries front` or `aries node` and the member that it runs. */

import type { Logger } from '../base/log.ts'
import type { Config, NodeEntry } from './schema.ts'
import type { OwnAddress } from './text/places.ts'

/** The environment variable that `aries dev` sets for its members. */
export const DEV = 'ARIES_DEV'
/** The variable with the descriptor of the code image that the nodes of `aries dev` share at first (ADR 33). */
export const DEV_CODE = 'ARIES_DEV_CODE'
/** Has the name of the command in the processes that a node starts for it. No member may start there. */
export const IN_COMMAND = 'ARIES_COMMAND'
/** Has a number that rises with each start of a command with `count: 1`. */
export const FENCING_TOKEN = 'ARIES_FENCING_TOKEN'
/** The file name that means standard output. Not in the schema, which shards do not load. */
export const STDOUT = 'stdout'

export interface SuccessorCommand {
  /** Arguments for Node.js. */
  readonly args: readonly string[]
  readonly env: NodeJS.ProcessEnv
  /** Receives the output of the process. */
  readonly logFile: string
}

export interface RunOptions {
  readonly config: Config
  /** Absolute path of `config/aries.yaml`. */
  readonly configFile: string
  /** Rejects with `ARIES_E_CONFIG` if the member would not start again from its files. */
  readonly checkRestart: () => Promise<void>
  /** Resolves when the configuration on disk has been applied or rejected. */
  readonly refresh: () => Promise<void>
  /** Id of the front or node in the map. */
  readonly id: string
  readonly log: Logger
  /** Set under `aries dev`, where all members share a machine with other work. */
  readonly isDev: boolean
  /** The command for the process that replaces this front. Default: the command of this process. */
  readonly successor?: SuccessorCommand
  /** Its own address, if it differs from the one in the map. */
  readonly own?: OwnAddress
  /**
   * Set for a member that may join without being in the map: its addresses. That of a front has the
   * same port for `data` and `admin`.
   */
  readonly joining?: NodeEntry | undefined
}

/** Used instead of an exit code when the member must be restarted. */
export const RESTART = 'restart'

export interface Running {
  /** Shuts down gracefully. `cluster-stops`: all members stop, so no workers are moved. */
  stop(reason: string): Promise<void>
  /** Applies a changed, valid configuration, without a restart where possible. */
  setConfig(config: Config): Promise<void>
  /** Why a changed file is refused. The old configuration stays active. Undefined: the file is valid again. */
  setRefusal?(note: string | undefined): void
  /** The process of another member has ended. */
  reportEnded(id: string): void
  /** Resolves when the member is ready. Absent: it is ready already. */
  readonly serving?: Promise<void>
  /** Resolves with the exit code when the member has stopped for any reason, or with `RESTART`. */
  readonly stopped: Promise<number | typeof RESTART>
}
