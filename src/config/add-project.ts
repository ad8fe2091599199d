/** Adds a project to the routes, tasks, classes and defaults of a configuration. */
import type { ConfigDocument } from './document.ts'
import { moduleName } from './module-name.ts'
import { namedProjectFile, PROJECT_SETTING } from './project.ts'
import { loadPlatform, type ProjectParts } from './project-platform.ts'
import type { CheckedRoutes } from './route-checks.ts'
import { routeSchema } from './schema/routes.ts'
import type { ConfigFile, Route } from './schema.ts'
import type { Environment } from './text/interpolate.ts'

/** Resolves with undefined if the document names no project, or one that cannot be read. */
export async function addProject(
  document: ConfigDocument,
  env: Environment,
  { routes, tasks, classes }: CheckedRoutes,
): Promise<ProjectParts | undefined> {
  const named = document.setting(PROJECT_SETTING)
  if (typeof named !== 'string') return undefined
  const file = namedProjectFile(named, document.file)
  if (file === undefined) {
    document.add([PROJECT_SETTING], 'is neither a wrangler file nor a folder with one')
    return undefined
  }
  const platform = await loadPlatform()
  const parts = await platform.read(
    { file, env, otherClasses: classes, isStored: document.isStored },
    document.problems,
  )
  if (parts === undefined) return undefined
  const module = parts.project.file
  for (const name of parts.classes) classes.set(name, module)
  tasks.set(moduleName(module), module)
  routes.push(routeSchema.parse({ path: '/*', task: module }) as Route)
  return parts
}

/** Gives the defaults of the project to the settings that the document leaves open. */
export function withProjectDefaults(
  config: ConfigFile,
  document: ConfigDocument,
  { defaults, classes, classDefaults }: ProjectParts,
): ConfigFile {
  const section = <Name extends keyof typeof defaults>(name: Name): ConfigFile[Name] => {
    const given = Object(document.setting(name)) as object
    const open = Object.entries(defaults[name]).filter(([key]) => !(key in given))
    return { ...config[name], ...Object.fromEntries(open) }
  }
  const given = new Map(document.section('classes').map(([[, name], options]) => [name, options]))
  const own = classes.map((name) => [name, { ...classDefaults, ...Object(given.get(name)) }])
  return {
    ...config,
    front: section('front'),
    host: section('host'),
    pool: section('pool'),
    classes: { ...config.classes, ...Object.fromEntries(own) },
  }
}
