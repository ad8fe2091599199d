import type { Config } from './schema.ts'

type Health = Pick<Config['health'], 'kind' | 'path' | 'host' | 'expect'>

/** A check sends a request only if the settings describe one: the front cannot know what is cheap for the server. */
export function healthKind({ kind, path, host, expect }: Health): NonNullable<Health['kind']> {
  return kind ?? ((path ?? host ?? expect) === undefined ? 'tcp' : 'http')
}
