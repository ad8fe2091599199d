/** All that Aries asks of the platform of a project. The command line says which platform that is. */
import type { BuildCommand, Project } from './project.ts'
import type { ClassOptions, ConfigFile, ModuleName, Schedule } from './schema.ts'
import type { Environment } from './text/interpolate.ts'
import type { Problems } from './text/problems.ts'

let loader: (() => Promise<ProjectPlatform>) | undefined

export function setPlatformLoader(load: () => Promise<ProjectPlatform>): void {
  loader = load
}

export async function loadPlatform(): Promise<ProjectPlatform> {
  if (loader === undefined)
    throw new Error('internal error: support for Cloudflare projects was not loaded')
  return loader()
}

/** A method with `problems` adds what is wrong to them, and resolves with undefined if it cannot go on. */
export interface ProjectPlatform {
  /** The YAML of the configuration for a project that has none. */
  defaultConfig(projectFile: string): Promise<string>
  read(source: ProjectSource, problems: Problems): Promise<ProjectParts | undefined>
  buildCommand(projectFile: string, env: Environment): Promise<BuildCommand | undefined>
  /** The absolute paths of its settings, its main module and the folder of its assets. */
  namedPaths(projectFile: string, env: Environment): Promise<string[]>
  bundle(project: Project, problems: Problems): Promise<Bundle | undefined>
  /** The module that hosts and pools run. It exports `classes`, and the task as its default. */
  withSettings(bundleText: string, project: Project): Promise<string>
  /** The same for the same code and bindings, in any folder and with any variables. */
  hashOf(bundleText: string, project: Project): Promise<string>
  /** Warnings about the files that members read only when they serve. */
  checkFiles(project: Project): Promise<readonly string[]>
  /** The packages that a project with these dependencies has to install to be bundled. */
  missingPackages(dependencies: Readonly<Record<string, string>>): string[]
}

export interface ProjectSource {
  readonly file: string
  readonly env: Environment
  /** The module of each class that the configuration has besides. */
  readonly otherClasses: ReadonlyMap<ModuleName, string>
  /** See `LoadOptions`. */
  readonly isStored: boolean
}

/** A project, and what it gives a configuration besides its task. */
export interface ProjectParts {
  readonly project: Project
  readonly classes: readonly ModuleName[]
  /** By class. */
  readonly schedules: ReadonlyMap<ModuleName, readonly Schedule[]>
  /** They replace the defaults of the schema. */
  readonly defaults: { readonly [Name in 'front' | 'host' | 'pool']: Partial<ConfigFile[Name]> }
  /** The same for the classes of the project. */
  readonly classDefaults: ClassOptions
}

export interface Bundle {
  /** The code without the settings, which may change without it. */
  readonly text: string
  /** Absolute paths of the bundled files, without installed packages. */
  readonly files: readonly string[]
  /** Features that the code uses but are not supported, one line each. */
  readonly warnings: readonly string[]
}
