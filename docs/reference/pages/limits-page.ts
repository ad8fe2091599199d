import { globSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { page, withUnit } from './markdown.ts'

const SOURCE = join(import.meta.dirname, '../../../src')

/** What each limit allows, by topic. `{NAME}` is that constant, of the file that reports the limit or else of the only file that exports it. */
const TOPICS: Readonly<Record<string, Readonly<Record<string, string>>>> = {
  'Clients of a front': {
    headerLines: 'a request head has more than {FIELDS_MAX} lines.',
    chunkExtensionBytes: 'the chunk extensions of a body exceed {CHUNK_EXTENSION_BYTES_MAX}.',
    trailerBytes: 'the trailers of a request exceed {TRAILER_BYTES_MAX}.',
    firstBytes: 'a PROXY header or TLS ClientHello is too long.',
    proxyHeaders: '{WAITING_MAX} connections wait for their PROXY header.',
    tlsHandshakes: '{HANDSHAKES_MAX} TLS handshakes are running or waiting.',
    passwordChecks:
      '{WAITING_MAX} passwords, or {CLIENT_WAITING_MAX} of one client, wait for their check.',
    authenticationsPerProxy:
      'one connection of a proxy has more than {LOGINS_PER_PROXY_MAX} Windows authentications.',
    replacedFronts:
      'more than {REPLACED_MAX} replaced processes of a front still run. The oldest cuts its connections.',
    regexSteps: 'a path or header is too long for a regular expression of the routes.',
    http2Frames: 'an HTTP/2 client floods the front with frames.',
    http2Protocol: 'an HTTP/2 client violates the protocol.',
    http2Silence: 'an HTTP/2 client or upstream has stopped responding.',
    http2DiscardedBody: 'an HTTP/2 client keeps uploading long after its response.',
  },
  'Targets and files': {
    attempts: 'no node has accepted a request for its worker in {ATTEMPTS_MAX} attempts.',
    copyWaits: '{WAITING_MAX} requests wait for the start of a [command](commands.md).',
    responseHeadBytes:
      'a response head exceeds {RESPONSE_HEAD_BYTES_MAX}, or {SENT_HEAD_BYTES_MAX} for an HTTP/2 client.',
    interimResponses: 'a target sends more than {INTERIMS_PER_SECOND_MAX} 1xx responses a second.',
    http2UpstreamHead: 'a request head is larger than its HTTP/2 upstream accepts.',
    http2UpstreamResets:
      'clients cancel so many requests that the front delays passing the cancellations on.',
    fileCalls: 'too many requests wait for a slow file system.',
    openFiles: 'the system lets the front open no more files.',
  },
  'Workers, tasks and jobs': {
    openWorkers: 'a node has too many open workers.',
    stateEntryBytes: 'one entry of a state exceeds {SECTION_BYTES_MAX}.',
    turnBytes: 'one turn changes more than {RECORD_BYTES_MAX}.',
    replyBytes: 'the response to a request with an `Idempotency-Key` exceeds {REPLY_BYTES_MAX}.',
    alarms: 'a worker has {ALARMS_MAX} named alarms.',
    alarmRetries:
      'an alarm has failed {RETRIES_MAX} retries, and is [tried slowly](worker.md#alarms) from then on.',
    callDepth: 'a chain of calls passes through more than {CHAIN_MAX} workers.',
    waitingBodyBytes: 'the request bodies that wait in a host exceed {HELD_BYTES_MAX}.',
    outageBacklog: 'too many changes wait in a host while the store is away.',
    movePrepare: 'the target of a move is not ready in time.',
    sessions: 'a host has {SESSIONS_MAX} WebSockets and TCP connections.',
    durableSessions: 'the durable sessions of a worker exceed {SESSIONS_BYTES_MAX}.',
    messageFrames: 'a WebSocket message has too many frames.',
    pings:
      '{UNWRITTEN_MAX} pings of an application wait for one client, or a client sends more than {UNSOLICITED_PER_SECOND_MAX} pings and unsolicited pongs in a second. The rest is not passed on.',
    slowClient: 'a client reads the messages of its worker too slowly.',
    waitingMessages: 'a worker handles the messages of a client too slowly.',
    sessionCrashes: 'a message of a client keeps crashing hosts.',
    closeAttempts: 'a close handler keeps crashing hosts.',
    blockedThread: 'a task blocks a shared thread for {BLOCKED_MS_MAX}.',
    jobMemory: 'a job requests more memory than any node has.',
    jobCommands: '64 commands and consoles of `aries run --` run at one node.',
    jobReaders: '{FOLLOWERS_MAX} clients follow the output of jobs at one node.',
  },
  'Cloudflare projects': {
    attachmentBytes: 'the attachment of a WebSocket exceeds {ATTACHMENT_BYTES_MAX}.',
    kvBytes: 'a key, a value or metadata is too large for KV.',
    kvKeys: 'a KV read has more than {KEYS_AT_ONCE_MAX} keys.',
    queueBatch: 'a batch exceeds {BATCH_MAX} messages or {BATCH_BYTES_MAX}.',
    queueMessageBytes: 'a message exceeds {BODY_BYTES_MAX}.',
    r2StreamBytes: 'an upload of unknown length exceeds {HELD_BYTES_MAX}.',
    redirects: 'a `fetch` is redirected more than {REDIRECTS_MAX} times.',
    rpcReferences:
      'a caller and a Durable Object have {REFERENCES_MAX} RPC stubs and calls open between them.',
  },
  Members: {
    memory: 'a [front](front-restart.md#memory) or [node](memory.md) is short of memory.',
    logBytes: 'the log is read too slowly, so lines are dropped.',
    accessLogBytes:
      '{WAITING_BYTES_MAX} of the access log wait for the disk, so lines are dropped.',
    controlBodyBytes: 'a request to the admin API or between members is too large.',
    headBytes: 'a request head between members is too large.',
    headTimeout: 'a request head between members arrives too slowly.',
  },
}

/** Generates `docs/reference/limits.md`: the limits that the source reports as `fixed.…`, with the values of their constants. */
export function limitsPage(): string {
  const sources = globSync('**/*.ts', { cwd: SOURCE }).map((file) =>
    readFileSync(join(SOURCE, file), 'utf8'),
  )
  const reported = new Set(sources.flatMap((text) => text.match(/(?<='fixed\.)\w+(?=')/g) ?? []))
  const described = new Set(Object.values(TOPICS).flatMap(Object.keys))
  const other = [...reported, ...described].find(
    (name) => reported.has(name) !== described.has(name),
  )
  if (other) throw new Error(`fixed.${other} must be both in the source and in limits-page.ts`)
  const itemOf = ([name, text]: [string, string]): string => {
    const own = sources.filter((source) => source.includes(`'fixed.${name}'`))
    const filled = text.replaceAll(/\{(\w+)\}/g, (_, constant: string) => {
      const [value, ...others] = valuesOf(`const ${constant}`, own, sources)
      if (value === undefined || others.length > 0)
        throw new Error(`fixed.${name}: ${constant} is not one constant of the source`)
      if (/BYTES|_MS/.test(constant)) {
        const key = constant.includes('_MS') ? 'timeMs' : 'sizeBytes'
        return withUnit(key, value).replace(/\d+/, '$& ')
      }
      return value.toLocaleString('en-US')
    })
    return `- \`fixed.${name}\`: ${filled}`
  }
  return page('Fixed limits', [
    'When a limit refuses or ends work, `aries status`, the log and the metrics [report its name](admin.md#limits-that-refuse-work). Most names are [settings](config.md). The limits on this page have no setting. Each line says when the limit is reached. The limits of a front apply to each of its shards.',
    ...Object.entries(TOPICS).flatMap(([topic, limits]) => [
      `## ${topic}`,
      Object.entries(limits).map(itemOf).join('\n'),
    ]),
  ])
}

function valuesOf(declaration: string, own: string[], all: string[]): number[] {
  const find = (start: string, sources: string[]): number[] =>
    sources.flatMap((source) => {
      const product = new RegExp(`${start} = ([\\d_ *]+)$`, 'm').exec(source)?.[1]
      const factors = product?.replaceAll('_', '').split('*').map(Number)
      return factors?.reduce((a, b) => a * b) ?? []
    })
  const values = find(declaration, own)
  return values.length > 0 ? values : find(`export ${declaration}`, all)
}
