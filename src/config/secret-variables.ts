/** Finds the variables by which Aries gets its own secrets. The programs of users do not inherit them. */
import type { ConfigDocument } from './document.ts'

/** Aries and its driver for PostgreSQL read these by name. */
export const NAMED_SECRETS = ['ARIES_CLUSTER_KEY', 'PGPASSWORD']

export const URL_PASSWORD = /^[a-z][\w+]*:\/\/(?:[^/:@]*:([^/]*)@|.*[?&](?:ssl)?password=([^&]*))/

/** The variables in `key`, and those in `store` that have its password. */
export function secretVariablesOf(document: ConfigDocument): string[] {
  const [, inUser, inQuery] = URL_PASSWORD.exec(String(document.setting('store'))) ?? []
  const password = inUser || inQuery
  const ofStore = [...document.variablesOf('store')].filter(
    ([, value]) => password && value.includes(password),
  )
  return [...document.variablesOf('key'), ...ofStore].map(([name]) => name)
}

/** For tasks and workers. They keep the variables of the store, because they may log in to their own tables with them. */
export function withoutKey(env: NodeJS.ProcessEnv, keys: readonly string[]): NodeJS.ProcessEnv {
  const hasKey = ([name, value = '']: [string, string | undefined]): boolean =>
    name === 'ARIES_CLUSTER_KEY' || keys.some((key) => value.includes(key))
  return Object.fromEntries(Object.entries(env).filter((each) => !hasKey(each)))
}
