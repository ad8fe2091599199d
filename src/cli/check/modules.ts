/** Loads the modules of the configuration, which nodes load only at the first request. */
import { closeSync } from 'node:fs'
import { Worker } from 'node:worker_threads'
import { entryUrl } from '../../base/child-process.ts'
import { openTemporary } from '../../base/files.ts'
import { valuesForModules } from '../../base/project-variables.ts'
import { environmentForCode } from '../../config/environment.ts'
import type { Project } from '../../config/project.ts'
import { type Bundle, loadPlatform } from '../../config/project-platform.ts'
import type { Config } from '../../config/schema.ts'
import { withoutKey } from '../../config/secret-variables.ts'
import type { Problems } from '../../config/text/problems.ts'
import { storeBundle } from '../../host/authors/code-image.ts'

const LOAD_MS_MAX = 10_000

export interface ModuleToLoad {
  readonly kind: 'class' | 'task'
  readonly name: string
  readonly file: string
  /** The configuration sets alarms of the class. */
  readonly isScheduled?: boolean
  /** The class has a `sleepAfterMs` of its own, and is `stop-first` if it is an application. */
  readonly sleepsWithStopFirst?: boolean
}

/** The thread sends one result for each module, in order. */
export interface LoadResult {
  readonly problem?: string
  readonly warning?: string
}

/** Loads each module as a node would. Adds the reason to `problems` if the project cannot be bundled. */
export async function loadModules(
  config: Pick<
    Config,
    'classes' | 'tasks' | 'project' | 'host' | 'keys' | 'codeStart' | 'variables'
  >,
  problems: Problems,
  loadMsMax = LOAD_MS_MAX,
): Promise<LoadResult[]> {
  const { classes, tasks, project, host, codeStart } = config
  const own = withoutKey(environmentForCode({ nodeEnv: codeStart?.nodeEnv }), config.keys)
  const env = { ...own, ...valuesForModules(config.variables) }
  const image = openTemporary()
  try {
    const bundle = project && (await bundleInto(image, project, problems))
    const modules: ModuleToLoad[] = [
      ...Array.from(classes, ([name, { file, schedules, lifecycle, sleepAfterMs }]) => {
        const isScheduled = schedules !== undefined
        const hasOwnSleep = sleepAfterMs > 0 && sleepAfterMs !== host.sleepAfterMs
        const sleepsWithStopFirst = hasOwnSleep && lifecycle === 'stop-first'
        return { kind: 'class', name, file, isScheduled, sleepsWithStopFirst } as const
      }),
      ...Array.from(tasks, ([name, file]) => ({ kind: 'task', name, file }) as const),
    ].filter(({ file }) => bundle || file !== project?.file)
    const loaded: LoadResult[] = []
    while (loaded.length < modules.length) {
      loaded.push(...(await load(modules.slice(loaded.length), image, env, loadMsMax)))
    }
    return [...loaded, ...(bundle?.warnings ?? []).map((warning) => ({ warning }))]
  } finally {
    closeSync(image)
  }
}

async function bundleInto(
  image: number,
  project: Project,
  problems: Problems,
): Promise<Bundle | undefined> {
  const { buildProject } = await import('../deploy/build-project.ts')
  const bundle = await buildProject(project, problems)
  if (!bundle) return undefined
  const platform = await loadPlatform()
  storeBundle(image, project.file, { text: await platform.withSettings(bundle.text, project) })
  return bundle
}

/** Loads modules in one thread until one of them ends it. `image`: a file with the code of the project. */
function load(
  modules: readonly ModuleToLoad[],
  image: number,
  env: NodeJS.ProcessEnv,
  loadMsMax: number,
): Promise<LoadResult[]> {
  const loaded: LoadResult[] = []
  let why = 'it ends the process that loads it'
  // Output of the modules must not mix with that of the command.
  const options = { workerData: modules, argv: [image], env, stdout: true, stderr: true }
  const thread = new Worker(entryUrl('cli/check/module-thread.ts'), options)
  const timer = setTimeout(() => {
    why = `it takes longer than ${loadMsMax} ms`
    void thread.terminate()
  }, loadMsMax)
  return new Promise((resolve) => {
    thread.on('message', (one: LoadResult) => {
      timer.refresh()
      loaded.push(one)
      if (loaded.length === modules.length) void thread.terminate()
    })
    thread.on('error', (error: Error) => {
      why = error.message
    })
    thread.on('exit', () => {
      clearTimeout(timer)
      const last = modules[loaded.length]
      const problem = last && `${last.kind} ${last.name} does not load: ${last.file}: ${why}`
      if (problem !== undefined) loaded.push({ problem })
      resolve(loaded)
    })
  })
}
