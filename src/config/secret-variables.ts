/** Finds the variables by which Aries gets its own secrets. The programs of users do not inherit them. */
import type { ConfigDocument } from './document.ts'
import type { Config } from './schema.ts'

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

export type Secrets = Pick<Config, 'keys' | 'store' | 'secretVariables' | 'codeStart'>

/** For tasks and workers. They keep a `PGPASSWORD` that the store does not use, because it is that of their own database. */
export function withoutSecrets(
  env: NodeJS.ProcessEnv,
  { keys, store, secretVariables = [], codeStart }: Secrets,
): NodeJS.ProcessEnv {
  const isByName = store.startsWith('postgres') && !URL_PASSWORD.test(store)
  const ofStore = [...secretVariables, ...(isByName ? ['PGPASSWORD'] : [])]
  const names = ['ARIES_CLUSTER_KEY', ...(codeStart?.keepsStoreLogin ? [] : ofStore)]
  const isSecret = ([name, value = '']: [string, string | undefined]): boolean =>
    names.includes(name) || keys.some((key) => value.includes(key))
  return Object.fromEntries(Object.entries(env).filter((each) => !isSecret(each)))
}
