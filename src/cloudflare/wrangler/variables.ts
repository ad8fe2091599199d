/** Reads the variables and secrets of a project, from the same files and in the same order as `wrangler dev`. */
import { basename, join } from 'node:path'
import { cleanValue, valueProblem } from '../../base/text.ts'
import { readDotEnv } from '../../config/dot-env.ts'
import { DEV } from '../../config/running.ts'
import type { Environment } from '../../config/text/interpolate.ts'
import type { Wrangler } from './schema.ts'

export interface Variables {
  readonly values: Readonly<Record<string, unknown>>
  /** Required secrets without a value. */
  readonly missing: readonly string[]
  /** Files that may contain secrets, whether they exist or not. */
  readonly files: readonly string[]
  /** Looks up any variable or secret, also one that the wrangler file does not declare. */
  find(name: string): string | undefined
}

interface VariablesInit {
  readonly folder: string
  /** The environment of the project, for example `staging`. */
  readonly environment: string | undefined
  readonly env: Environment
  /** Called for a secret that cannot be used. */
  refuse(words: string): void
}

/**
 * Secrets come from the files of the project and from the environment of the process. The files take precedence under
 * `aries dev`, elsewhere the environment does: the files belong to a developer.
 */
export function variablesOf(
  { vars = {}, secrets }: Pick<Wrangler, 'vars' | 'secrets'>,
  { folder, environment, env, refuse }: VariablesInit,
): Variables {
  const required = secrets?.required ?? []
  const files = namesFor(environment).map((names) => names.map((name) => join(folder, name)))
  const found = secretsIn(files, env)
  // If the project declares its secrets, other names in the files are ignored.
  const names = secrets
    ? new Set([...required, ...Object.keys(vars).filter((name) => name in found)])
    : Object.keys(found)
  const values: Record<string, unknown> = { ...vars }
  const missing: string[] = []
  const secretOf = (name: string): string | undefined => {
    const given = env[name]
    if (given === undefined || (env[DEV] === '1' && name in found)) return found[name]
    const garbled = valueProblem(name, given)
    if (garbled) refuse(garbled)
    return cleanValue(given)
  }
  for (const name of names) {
    const value = secretOf(name)
    if (value !== undefined) values[name] = value
    else missing.push(name)
  }
  const find = (name: string): string | undefined => {
    const value = values[name]
    return typeof value === 'string' ? value : secretOf(name)
  }
  return { values, missing, files: files.flat(), find }
}

/** Groups of files. Only the first group that exists is read, and its later files override the earlier ones. */
function namesFor(environment: string | undefined): string[][] {
  const all = ['.env', '.env.local']
  if (environment === undefined) return [['.dev.vars'], all]
  const own = [`.env.${environment}`, `.env.${environment}.local`]
  return [[`.dev.vars.${environment}`], ['.dev.vars'], [...all, ...own]]
}

function secretsIn(groups: readonly (readonly string[])[], env: Environment): NodeJS.Dict<string> {
  for (const files of groups) {
    const read = files.map(readDotEnv).filter((values) => values !== undefined)
    if (read.length === 0) continue
    const found = Object.assign({}, ...read) as NodeJS.Dict<string>
    return files.some((file) => basename(file) === '.env') ? expandReferences(found, env) : found
  }
  return {}
}

/**
 * A reference to another variable, only allowed in `.env` files: `$NAME`, `${NAME}` or `${NAME:-default}`. `\$` is a
 * literal dollar.
 */
const REFERENCE = /\\\$|\$(?:(\w+)|\{(\w+)(?::?-([^}]*))?\})/g

function expandReferences(values: NodeJS.Dict<string>, env: Environment): NodeJS.Dict<string> {
  const done: NodeJS.Dict<string> = {}
  for (const [name, value = ''] of Object.entries(values)) {
    done[name] = value.replace(REFERENCE, (_, short, long, fallback) => {
      const other = (short ?? long) as string | undefined
      if (other === undefined) return '$'
      return (done[other] ?? values[other] ?? cleanValue(env[other] ?? '')) || (fallback ?? '')
    })
  }
  return done
}
