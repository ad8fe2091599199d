import { readFileSync } from 'node:fs'
import { OPERATION_ROWS } from '../../../src/admin/operations.ts'
import { code, markdownTable, page } from './markdown.ts'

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
  'Caution',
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
    'Every front and node serves the admin API on its `admin` port from the cluster file. Any member can answer for the whole cluster. If nodes do not respond to it, the response header `aries-partial` lists them, and the result lacks their part. Requests and responses are JSON. Requests that change something must have the header `content-type: application/json`, which prevents other web pages from sending them. For access control see [the admin port](../reference/admin.md), for errors [errors.md](errors.md).',
    markdownTable(
      ['endpoint', 'does'],
      OPERATION_ROWS.map(([, { http, does }]) => [`\`${http}\``, does]),
    ),
    ...OPERATION_ROWS.flatMap(([, info]) => [
      `## ${info.http}`,
      `${info.does} ${info.answers.description}`,
      [
        `- answers: \`${typeOf(info.http, source)}\``,
        ...(info.query ? [`- query: ${info.query}`] : []),
        ...(info.body ? [`- body: \`${info.body}\``] : []),
        ...(info.errors.length > 0
          ? [`- errors: ${[...new Set(info.errors)].map((each) => `\`${each}\``).join(', ')}`]
          : []),
        `- \`${curlOf(info.http, info.body)}\``,
      ].join('\n'),
    ]),
    '## Shapes',
    ...SHAPES.map((shape) => code(declarationOf(shape, source), 'ts')),
  ])
}

/** The type of an answer as the row of the endpoint spells it. */
function typeOf(endpoint: string, source: string): string {
  const [, type] = /answer<(.+?)>\(/s.exec(source.slice(source.indexOf(`http: '${endpoint}'`)))!
  return type === 'Empty' ? '{}' : type!.replaceAll('readonly ', '')
}

function curlOf(endpoint: string, body: string | undefined): string {
  const [method, path] = endpoint.split(' ') as [string, string]
  const filled = path.replace('{class}', 'counter').replace('{key}', 'a').replace('{id}', 'n2')
  const url = `http://127.0.0.1:7300${filled}`
  if (method === 'GET') return `curl ${url}`
  const data = body === undefined ? '' : ` -d '${body}'`
  return `curl -X POST -H 'content-type: application/json'${data} ${url}`
}

/** Returns the declaration of an interface with its comment from the source. */
function declarationOf(shape: string, source: string): string {
  const match = new RegExp(
    `(?:/\\*\\*(?:(?!\\*/)[^])*\\*/\\n)?(?:export )?interface ${shape} [^]*?\\n\\}`,
  ).exec(source)
  if (!match) throw new Error(`no source declares ${shape}`)
  return match[0].replaceAll('export interface', 'interface').replaceAll('readonly ', '')
}
