/** Runs the applications of `workerFromNode` as a process manager would: see docs/internals/applications.md. */
import { type Application, applicationOf } from '../../worker/application.ts'
import type { ClassLoader } from '../worker/class-loader.ts'

export function manage(
  classes: ClassLoader,
  name: string,
  workerClass: object,
): Application | undefined {
  const application = applicationOf(workerClass)
  if (!application) return undefined
  application.manager = {
    isManaged: () => (classes.configs.get(name)?.lifecycle ?? 'embedded') !== 'embedded',
    load: (load) => load(),
    untilResponsesEnd: async () => undefined,
  }
  return application
}
