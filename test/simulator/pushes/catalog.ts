/** The releases of a project with one class, one task and a page. Code only gains methods, and `code` counts them. */
import type { Config } from '../../../src/config/schema.ts'

export const CLASS = 'cart'

/** `start` and `migrate` fail in every worker. `host` and `pool` crash these processes during a trial, `late` a pool once a front has the new routes. */
export type CodeFault = 'start' | 'migrate' | 'host' | 'pool' | 'late'

export interface Release {
  readonly name: string
  readonly code: number
  /** Of the class. */
  readonly version: number
  readonly fault: CodeFault | undefined
  readonly routes: number
  /** All requests fail at a front with these routes. */
  readonly hasBadRoutes: boolean
  /** How its `push.before` ends, and after which time. Undefined: it has none. */
  readonly before?: { readonly exitCode: number; readonly durationMs: number } | undefined
  readonly hasCheck?: boolean
  /** A command with `stop-first`. */
  readonly clock?: { readonly name: string; readonly pin: string } | undefined
  /** `push.check` fails while a front or a pool serves this release. */
  readonly isWrong?: boolean
}

export class Catalog {
  readonly #byName = new Map<string, Release>()

  get last(): Release | undefined {
    return [...this.#byName.values()].at(-1)
  }

  add(release: Omit<Release, 'name'>): Release {
    const name = String(this.#byName.size + 1).padStart(16, '0')
    this.#byName.set(name, { ...release, name })
    return this.get(name)
  }

  get(name: string | undefined): Release {
    return this.#byName.get(name!)!
  }
}

/** The part of a configuration that pushes and deploys read. */
export function configOf({ name: release, clock }: Release): Config {
  const settings = { command: 'clock', lifecycle: 'stop-first', copies: 1, startTimeoutMs: 60_000 }
  const command = clock && { ...settings, name: clock.name, pin: [clock.pin], cwd: `/${release}` }
  return {
    ...(command && { commands: new Map([[command.name, command]]) }),
    routes: [],
    listeners: [],
    jobs: { output: '/jobs' },
    release,
    codeRelease: release,
    codeStart: {},
    classes: new Map([[CLASS, { file: `${release}/cart.js`, requestTimeoutMs: 30_000 }]]),
    tasks: new Map([['api', `${release}/api.js`]]),
    map: { cluster: 'shop', epoch: 1 },
    mapFile: '',
    push: { keepAssetsMs: 0, before: 'migrate' },
    pushedFiles: { root: `/${release}` },
    host: { requestTimeoutMs: 30_000 },
    move: { concurrency: 2, copyTimeoutMs: 30_000 },
  } as unknown as Config
}
