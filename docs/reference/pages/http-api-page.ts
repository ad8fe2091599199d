import { readFileSync } from 'node:fs'
import type { Operation } from '../../../src/admin/operation.ts'
import { OPERATION_ROWS, type OperationName } from '../../../src/admin/operations.ts'
import { code, page, quoted } from './markdown.ts'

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
/** It also names the errors that follow from a part of the path. */
const ERRORS_BY_PATH = {
  '{class}/{key}': ['ARIES_E_CLASS_UNKNOWN', 'ARIES_E_WORKER_UNKNOWN'],
  '/nodes/{id}': ['ARIES_E_NODE_UNKNOWN'],
  '/jobs': ['ARIES_E_UNAUTHORIZED'],
  '/jobs/{id}': ['ARIES_E_JOB_UNKNOWN'],
}
/** The steps of commands, and the reports of processes. Users have no reason to call them. */
const INTERNAL: readonly OperationName[] = [
  'changeKeys',
  'deadline',
  'frontDeadline',
  'deploy',
  'forcedeploy',
  'starttrial',
  'releaseStep',
  'checkRestart',
  'checkFrontRestart',
  'countCutResponses',
  'reportReplaced',
]
/** What members tell each other for placement and moves. The answers of the API only pass it on. */
const INTERNAL_SHAPES = ['LoadVector', 'Decision', 'CandidateCost', 'MovePhase']
/** The fields by which members and the `aries` command steer each other, and from which that makes its warnings. */
const INTERNAL_FIELDS: Readonly<Record<string, readonly string[]>> = {
  ClusterInfo: ['trialMs', 'isDev'],
  ClusterMember: ['nextAdmin'],
  RouteInfo: ['row'],
  NodeStatusInfo: [
    'isWarmingUp',
    'copyRequests',
    'oldSnapshot',
    'storeStandbyMissingSinceMs',
    'traffic',
    'isDrainedForRestart',
    'stopping',
    'replaced',
  ],
  WorkerInfo: [
    'host',
    'loopShare',
    'vacant',
    'released',
    'staysFor',
    'yields',
    'hasLongWork',
    'traffic',
  ],
  MoveReport: ['isForBalance'],
  DrainReport: ['responses', 'hasTimedOut', 'isBlocked'],
  StayedWorker: ['isOnlyHere'],
}
const SHAPES = [
  'HealthInfo',
  'ReadyInfo',
  'ClusterInfo',
  'ClusterMember',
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
  'RecoverReport',
  'MoveReport',
  'DrainReport',
  'StayedWorker',
  'RequestDetail',
  'AttemptDetail',
  'TargetCost',
]

const source = SOURCES.map((file) => readFileSync(new URL(file, import.meta.url), 'utf8')).join(
  '\n',
)

/** Generates `docs/reference/http-api.md`: the endpoints of `src/admin/operations.ts` and their response types. */
export function httpApiPage(): string {
  const byPath = Object.entries(ERRORS_BY_PATH).map(
    ([part, errors]) => `- \`${part}\`: ${eitherOf(errors)}`,
  )
  return page('Admin API', [
    code(
      `curl http://127.0.0.1:7300/api/status
curl -H 'content-type: application/json' -d '{"to":"n3"}' http://127.0.0.1:7300/api/workers/counter/a/move`,
      'sh',
    ),
    'Every front and node serves this API on its `admin` port, and answers for the whole cluster. The header `aries-partial` lists the nodes whose part is missing. With a cluster key, state, output and changes need [its token](admin.md).',
    'Requests and [responses](#shapes) are JSON, and `{key}` is percent-encoded. A POST needs `content-type: application/json`, which keeps other web pages from sending it. Endpoints that name no result return `{}`.',
    `Invalid input gets \`${COMMON_ERRORS[0]}\`, and a request that needs a node or the store can get ${eitherOf(COMMON_ERRORS.slice(1))}. Further [errors](errors.md) follow from the path:`,
    byPath.join('\n'),
    'The internals have the [endpoints, shapes and fields that Aries uses itself](../internals/admin-api.md).',
    ...endpoints(false),
    ...shapes(SHAPES.map(publicPartOf)),
  ])
}

/** Generates `docs/internals/admin-api.md`. */
export function internalApiPage(): string {
  return page('Internal parts of the admin API', [
    'The `aries` command and the processes of a front call these endpoints. The rules of the [admin API](../reference/http-api.md) apply. The shapes are those of placement and moves, which its answers pass on, and further fields of its own shapes.',
    ...endpoints(true),
    ...shapes([
      ...INTERNAL_SHAPES.map(declarationOf),
      ...Object.keys(INTERNAL_FIELDS).map(internalPartOf),
    ]),
  ])
}

const eitherOf = (codes: readonly string[]): string => quoted(codes).replace(', ', ' or ')

function endpoints(areInternal: boolean): string[] {
  const rows = OPERATION_ROWS.filter(([name]) => INTERNAL.includes(name) === areInternal)
  return rows.flatMap(([, row]) => {
    const type = typeOf(row.http)
    const { description } = row.answers
    const result = description
      ? `Returns \`${type}\`: ${description.replace(/^[A-Z](?![A-Z])/, (first) => first.toLowerCase())}`
      : `Returns \`${type}\`.`
    const errors = ownErrors(row)
    const items = [
      ...(row.query ? [`- Query: ${row.query}`] : []),
      ...(row.body ? [`- Body: ${row.body.replace(/^\{.*\}/, '`$&`')}`] : []),
      ...(errors.length > 0 ? [`- Errors: ${quoted(errors)}`] : []),
    ]
    const text = `${row.does} ${type === '{}' ? description : result}`.trim()
    return [`## ${row.http}`, text, items.join('\n')].filter(Boolean)
  })
}

function ownErrors({ http, errors }: Operation): string[] {
  const byPath = Object.entries(ERRORS_BY_PATH).filter(([part]) => http.includes(part))
  const named = [...COMMON_ERRORS, ...byPath.flatMap(([, codes]) => codes)]
  return [...new Set(errors)].filter((each) => !named.includes(each))
}

function shapes(declarations: readonly string[]): string[] {
  return ['## Shapes', code(declarations.join('\n\n'), 'ts')]
}

/** The internal fields of a shape, each with its comment. */
function internalFieldsOf(shape: string): string[] {
  return (INTERNAL_FIELDS[shape] ?? []).map((field) => {
    const pattern = `^( {2}//.*\n)? {2}${field}\\??:(.*\\{\n(.*\n)*? {2}\\}|.*)\n`
    const [text] = new RegExp(pattern, 'm').exec(declarationOf(shape)) ?? []
    if (!text) throw new Error(`${shape} has no field ${field}`)
    return text
  })
}

function publicPartOf(shape: string): string {
  return internalFieldsOf(shape).reduce(
    (text, field) => text.replace(field, ''),
    declarationOf(shape),
  )
}

function internalPartOf(shape: string): string {
  return `interface ${shape} {\n${internalFieldsOf(shape).join('')}}`
}

/** The type of an answer as the row of the endpoint spells it. */
function typeOf(endpoint: string): string {
  const [, type] = /answer<(.+?)>\(/s.exec(source.slice(source.indexOf(`http: '${endpoint}'`)))!
  return type === 'Empty' ? '{}' : type!.replaceAll('readonly ', '')
}

/** Returns the declaration of an interface from the source, with each comment on one line. */
function declarationOf(shape: string): string {
  const match = new RegExp(
    `(?:/\\*\\*(?:(?!\\*/)[^])*\\*/\\n)?(?:export )?interface ${shape} [^]*?\\n\\}`,
  ).exec(source)
  if (!match) throw new Error(`no source declares ${shape}`)
  return match[0]
    .replaceAll('export interface', 'interface')
    .replaceAll('readonly ', '')
    .replaceAll(/(?<=\?: .*) \| undefined/g, '')
    .replaceAll(
      /\/\*\*\s(.*?)\s\*\//gs,
      (_, text: string) =>
        `// ${text
          .replaceAll(/^\s*\* /gm, '')
          .replaceAll(/\s+/g, ' ')
          .trim()}`,
    )
}
