import { readFileSync } from 'node:fs'
import { OPERATION_ROWS } from '../../../src/admin/operations.ts'
import { code, page } from './markdown.ts'

/** The source files that name or declare the response types, relative to this file. */
const SOURCES = [
  '../../../src/base/identity.ts',
  '../../../src/admin/operations.ts',
  '../../../src/admin/api.ts',
  '../../../src/wire/printed.ts',
  '../../../src/wire/rpc.ts',
  '../../../src/wire/stored.ts',
  '../../../src/placement/types.ts',
  '../../../src/gossip/types.ts',
  '../../../src/admin/request-detail.ts',
]
/** The introduction of the page names these once. */
const COMMON_ERRORS = ['ARIES_E_BAD_REQUEST', 'ARIES_E_NODE_UNREACHABLE', 'ARIES_E_STORE']
const SHAPES = [
  'HealthInfo',
  'ReadyInfo',
  'ClusterInfo',
  'ClusterMember',
  'LoadVector',
  'RouteInfo',
  'NodeStatusInfo',
  'WorkerId',
  'WorkerInfo',
  'WorkerDetail',
  'StoredWorkers',
  'StoredWorker',
  'StoredState',
  'StateEntry',
  'LogLines',
  'LogLine',
  'PrintedLine',
  'Decision',
  'CandidateCost',
  'RecoverReport',
  'MoveReport',
  'MovePhase',
  'DrainReport',
  'StayedWorker',
  'RequestDetail',
  'AttemptDetail',
  'TargetCost',
]

/**
 * Generates `docs/reference/http-api.md`: the endpoints of `src/admin/operations.ts` and their
 * response types.
 */
export function httpApiPage(): string {
  const source = SOURCES.map((file) => readFileSync(new URL(file, import.meta.url), 'utf8')).join(
    '\n',
  )
  return page('Admin API', [
    code(
      `curl http://127.0.0.1:7300/api/status
curl -H 'content-type: application/json' -d '{"to":"n3"}' http://127.0.0.1:7300/api/workers/counter/a/move`,
      'sh',
    ),
    'Every front and node serves the admin API on its `admin` port, and can answer for the whole cluster. If some nodes do not respond, the result lacks their part, and the header `aries-partial` lists them. Requests and responses are JSON, and [the shapes](#shapes) are at the end of this page. A POST needs the header `content-type: application/json`, which keeps other web pages from sending it. Invalid input gets `ARIES_E_BAD_REQUEST`, and a request that needs a node or the store can get `ARIES_E_NODE_UNREACHABLE` or `ARIES_E_STORE`. Each endpoint lists its other [error codes](errors.md). With a cluster key, state, output and changes need its token: see [access control](admin.md).',
    ...OPERATION_ROWS.flatMap(([, info]) => [
      `## ${info.http}`,
      info.does,
      [
        `- returns \`${typeOf(info.http, source)}\`: ${info.answers.description}`.replace(
          /: An empty object\.$/,
          '',
        ),
        ...(info.query ? [`- query: ${info.query}`] : []),
        ...(info.body ? [`- body: ${info.body.replace(/^\{.*\}/, '`$&`')}`] : []),
        ...errorLines(info.errors),
      ].join('\n'),
    ]),
    '## Shapes',
    code(SHAPES.map((shape) => declarationOf(shape, source)).join('\n\n'), 'ts'),
  ])
}

function errorLines(errors: readonly string[]): string[] {
  const own = [...new Set(errors)].filter((each) => !COMMON_ERRORS.includes(each))
  return own.length > 0 ? [`- errors: ${own.map((each) => `\`${each}\``).join(', ')}`] : []
}

/** The type of an answer as the row of the endpoint spells it. */
function typeOf(endpoint: string, source: string): string {
  const [, type] = /answer<(.+?)>\(/s.exec(source.slice(source.indexOf(`http: '${endpoint}'`)))!
  return type === 'Empty' ? '{}' : type!.replaceAll('readonly ', '')
}

/** Returns the declaration of an interface from the source, with each comment on one line. */
function declarationOf(shape: string, source: string): string {
  const match = new RegExp(
    `(?:/\\*\\*(?:(?!\\*/)[^])*\\*/\\n)?(?:export )?interface ${shape} [^]*?\\n\\}`,
  ).exec(source)
  if (!match) throw new Error(`no source declares ${shape}`)
  return match[0]
    .replaceAll('export interface', 'interface')
    .replaceAll('readonly ', '')
    .replaceAll(
      /\/\*\*\s(.*?)\s\*\//gs,
      (_, text: string) =>
        `// ${text
          .replaceAll(/^\s*\* /gm, '')
          .replaceAll(/\s+/g, ' ')
          .trim()}`,
    )
}
