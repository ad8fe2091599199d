/** The variables of `aries env`. They are for the code of the project, and must not steer Aries in a process that runs both. */

export type Values = Readonly<Record<string, string>>

export interface ProjectVariables {
  /** Each change gives another one. */
  readonly id: string
  readonly values: Values
}

/** Node would follow these for Aries' own threads and connections, too. */
const OF_THE_PROCESS = ['NODE_OPTIONS', 'NODE_TLS_REJECT_UNAUTHORIZED']

let own: NodeJS.ProcessEnv | undefined

/** The values that tasks and workers get. */
export function valuesForModules(variables: ProjectVariables | undefined): Values {
  const entries = Object.entries(variables?.values ?? {})
  return Object.fromEntries(entries.filter(([name]) => !OF_THE_PROCESS.includes(name)))
}

/** Adds the values to the environment of this process, which Node and Aries have started without. */
export function addToEnvironment(values: Values = {}): void {
  if (Object.keys(values).length === 0) return
  own ??= { ...process.env }
  Object.assign(process.env, values)
}

/** The environment without the variables of the project. */
export function ownEnvironment(): NodeJS.ProcessEnv {
  return own ?? process.env
}

/** Hides the variables of the project from a library that reads `process.env`. The scope must not await anything. */
export function hideProjectVariables(): Disposable {
  const { env } = process
  process.env = ownEnvironment()
  return {
    [Symbol.dispose]() {
      process.env = env
    },
  }
}
