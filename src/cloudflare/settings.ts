/** The settings of the project whose code runs in this process. */

import { cleanValue, valueProblem } from '../base/text.ts'
import { Ai } from './ai.ts'
import { Assets } from './assets/assets.ts'
import { ProjectRequest } from './http/request.ts'
import { Hyperdrive } from './hyperdrive.ts'
import { DurableObjectNamespace } from './object-stub.ts'
import { R2Bucket } from './r2/bucket.ts'
import { entrypointStub } from './rpc/entrypoints.ts'
import { storeBindings } from './stores/index.ts'
import { has } from './wrangler/compatibility.ts'
import type { CloudflareProject } from './wrangler/project.ts'

/** `process.env` has the variables of the project. */
const POPULATED_ENV = {
  since: '2025-04-01',
  on: 'nodejs_compat_populate_process_env',
  off: 'nodejs_compat_do_not_populate_process_env',
}

export const env: Record<string, unknown> = {}
/** `ctx.exports`: namespaces of Durable Objects by class, and entrypoints. */
export const exports: Record<string, unknown> = {}
/** Node's `process`, with the environment that the project would have at Cloudflare. */
export const process: NodeJS.Process = Object.create(globalThis.process)
export let settings: CloudflareProject
export let assets: Assets | undefined

/** `version`: value of the binding for version metadata. */
export function configure(project: CloudflareProject, version: object): void {
  settings = project
  Object.setPrototypeOf(env, hiddenEnvironment(project))
  Object.assign(env, project.vars)
  for (const [name, exported] of Object.entries(project.classes)) {
    exports[exported] = new DurableObjectNamespace(name)
  }
  for (const [binding, name] of Object.entries(project.objects)) {
    env[binding] = exports[project.classes[name]!]
  }
  for (const [binding, { entrypoint, props }] of Object.entries(project.services)) {
    env[binding] = entrypointStub(entrypoint, props)
  }
  Object.assign(env, storeBindings(project.stores))
  for (const [binding, bucket] of Object.entries(project.buckets))
    env[binding] = new R2Bucket(bucket)
  for (const [binding, url] of Object.entries(project.databases)) env[binding] = new Hyperdrive(url)
  for (const [binding, account] of Object.entries(project.ai)) env[binding] = new Ai(account)
  for (const binding of project.datasets) env[binding] = { writeDataPoint: () => undefined }
  for (const [binding, why] of Object.entries(project.missing)) env[binding] = missing(binding, why)
  if (project.version !== undefined) env[project.version] = version
  assets = project.assets && new Assets(project.assets, project)
  if (project.assets?.binding) {
    const fetch = async (input: Request | URL | string, init?: RequestInit): Promise<Response> =>
      assets!.fetch(new ProjectRequest(input, init))
    env[project.assets.binding] = { fetch }
  }
  Object.defineProperty(process, 'env', { value: processEnv(project, version), writable: true })
}

/** The environment, which has the secrets in production. The project can read it by name, but not list it. */
function hiddenEnvironment({ missingSecrets }: CloudflareProject): object {
  const values = Object.entries(globalThis.process.env).map(([name, value = '']) => {
    const problem = valueProblem(name, value)
    return [
      name,
      problem ? refused(name, problem) : { value: cleanValue(value), writable: true },
    ] as const
  })
  // Code that compares a token with `undefined` may let everybody in.
  const absent = missingSecrets.map((name) => {
    const problem = `the required secret ${name} has no value; set it in the environment of each node`
    return [name, refused(name, problem)] as const
  })
  return Object.defineProperties({}, Object.fromEntries([...absent, ...values]))
}

/** A variable that throws when it is read, until the project has its own of that name. */
function refused(name: string, problem: string): PropertyDescriptor {
  return {
    get() {
      throw new Error(problem)
    },
    set(value: unknown) {
      Object.defineProperty(this, name, {
        value,
        writable: true,
        enumerable: true,
        configurable: true,
      })
    },
  }
}

function processEnv(project: CloudflareProject, own: object): object {
  const { vars, version, compatibility } = project
  if (!has(POPULATED_ENV, compatibility)) return {}
  const values = Object.entries({ ...vars, ...(version && { [version]: own }) })
  const texts = values.map(([name, value]) => {
    return [name, typeof value === 'string' ? value : JSON.stringify(value)] as const
  })
  return Object.assign(
    Object.create(hiddenEnvironment(project)) as object,
    Object.fromEntries(texts),
  )
}

/** Properties that `await`, `JSON.stringify` and `console.log` read. */
const ASKED_BY_ALL: ReadonlySet<string | symbol> = new Set(['then', 'toJSON', 'constructor'])

/** A placeholder for an unsupported binding. It throws when it is used, not when the project lists its bindings. */
function missing(binding: string, why: string): object {
  return new Proxy(
    {},
    {
      get(_, name) {
        if (typeof name === 'symbol' || ASKED_BY_ALL.has(name)) return undefined
        throw new Error(`env.${binding}.${name}: ${why}`)
      },
    },
  )
}
