import type { Config } from './schema.ts'

type Health = Pick<Config['health'], 'kind' | 'path' | 'host' | 'expect'> & {
  readonly expectBody?: string | undefined
}

/** A check sends a request only if the settings describe one: the front cannot know what is cheap for the server. */
export function healthKind({
  kind,
  path,
  host,
  expect,
  expectBody,
}: Health): NonNullable<Health['kind']> {
  return kind ?? ((path ?? host ?? expect ?? expectBody) === undefined ? 'tcp' : 'http')
}
