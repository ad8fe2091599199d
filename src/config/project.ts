/**
 * A project is code in the form of another platform. One file describes it, and it gives a configuration a route, a
 * task and worker classes. Here is what every process knows of it; `project-platform.ts` has what is loaded on demand.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import { ensureFolder } from '../base/files.ts'

/** Plain data, because it is part of `Config`. Its platform adds further fields. All paths are absolute. */
export interface Project {
  /** The project file. It is also the module of the task and of the classes. */
  readonly file: string
  /** Whether a build tool has written the file, next to the built code. */
  readonly isBuilt: boolean
  /** The environment that the build tool has recorded. Empty: the top level of a file that has environments. */
  readonly builtFor?: string | undefined
  readonly build: BuildCommand | undefined
  /** `main`: the main module. Undefined: the project has only assets. */
  readonly bundle: { readonly main: string | undefined }
  readonly assets: { readonly directory: string } | undefined
  /** Unsupported settings, one line each. */
  readonly warnings: readonly string[]
  /** Files that were read, and files that would be read if they existed. */
  readonly files: readonly string[]
}

/** The command that builds the main module or the assets. */
export interface BuildCommand {
  readonly command: string
  readonly folder: string
  /** The command runs again when a file in these folders changes. */
  readonly watched: readonly string[]
}

/** The setting that names a project. */
export const PROJECT_SETTING = 'cloudflare'

/** The class of WebSockets that the task of a project accepts. No other class of a project has this name. */
export const ENTRY_CLASS = 'web-sockets'

/** The folder with the data of a project without a configuration. It is next to the project file. */
export const DATA_FOLDER = '.aries'

/** The map of a project without a configuration, and of `aries init`: one front and two nodes on this machine. */
export const GENERATED_MAP = `cluster: dev
epoch: 1
nodes:
  - { id: n1, host: 127.0.0.1, gossip: 7101, data: 7201, admin: 7301 }
  - { id: n2, host: 127.0.0.1, gossip: 7102, data: 7202, admin: 7302 }
fronts:
  - { id: f1, host: 127.0.0.1, gossip: 7100, admin: 7300 }
`

/** In the order of precedence that wrangler has. */
const FILE_NAMES = ['wrangler.json', 'wrangler.jsonc', 'wrangler.toml']

/** Whether the file is named like a project file. `wrangler.staging.toml` is, too. */
export function isProjectFile(file: string): boolean {
  return /wrangler[^/]*\.(?:jsonc?|toml)$/.test(file)
}

export function projectFileIn(folder: string): string | undefined {
  return FILE_NAMES.map((name) => join(folder, name)).find((file) => existsSync(file))
}

/** The project file for the value of `PROJECT_SETTING`, which is its path or that of its folder. */
export function namedProjectFile(named: string, configFile: string): string | undefined {
  const path = resolve(dirname(configFile), named)
  return isProjectFile(path) ? path : projectFileIn(path)
}

/** Creates `DATA_FOLDER` if the configuration is a project file, with a `.gitignore` for its content. */
export function hideData(configFile: string): void {
  if (!isProjectFile(configFile)) return
  const folder = join(dirname(configFile), DATA_FOLDER)
  ensureFolder(folder)
  const ignore = join(folder, '.gitignore')
  if (!existsSync(ignore)) writeFileSync(ignore, '*\n')
}
