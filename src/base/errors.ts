// The errors that clients receive. Messages that contain text from user code, the store or the
// system may hold passwords and paths. They go to the log only, and clients get the request ID to
// find them there.

/** The header with the request ID, which the front assigns to each request. */
export const REQUEST_ID = 'x-request-id'
/** The IDs that are safe to return to clients and to write to logs. */
const ID = /^[!-~]{1,128}$/

/** Errors whose messages contain foreign text, and the messages that clients receive instead. */
const CLIENT_MESSAGES: Partial<Record<ErrorCode, string>> = {
  ARIES_E_WORKER_FAILED: 'the worker failed',
  ARIES_E_TASK_FAILED: 'the task failed',
  ARIES_E_MIGRATE_FAILED: 'the state of the worker could not be migrated',
  ARIES_E_DATABASE_FILE: 'the database of the worker cannot be used at the moment',
  ARIES_E_STORE: 'the store is not available; no change was acknowledged',
  ARIES_E_AUTH_UNAVAILABLE: 'the credentials cannot be checked at the moment',
  ARIES_E_LATENCY_TARGET: 'the route is overloaded, so the request was not started',
  ARIES_E_INTERNAL: 'internal error in Aries',
}

/** Returns the error as clients may see it: unchanged, unless its message is for the log only. */
export function forClient(error: AriesError, requestId?: string): AriesError {
  const message = error.isForClients ? undefined : CLIENT_MESSAGES[error.code]
  if (message === undefined) return error
  const under = requestId === undefined ? '' : `, under requestId ${requestId}`
  return new AriesError(error.code, `${message}; see the log for the reason${under}`, {
    cause: error,
  })
}

/** Returns the request ID from a list of headers. Header names may have any case. */
export function requestIdIn(
  headers: readonly (readonly [name: string, value: string])[],
): string | undefined {
  return requestIdOf(headers.find(([name]) => name.toLowerCase() === REQUEST_ID)?.[1])
}

/** Returns the client's request ID if it is safe to repeat. */
export function requestIdOf(id: string | undefined): string | undefined {
  return id !== undefined && ID.test(id) ? id : undefined
}

/** The HTTP status if the error ends a request, the meaning, and the remedy. */
interface ErrorRow {
  readonly status: number
  readonly means: string
  readonly todo: string
}

/** Every error that Aries reports on purpose, also the source of `docs/reference/errors.md`. */
const rows = {
  // Configuration and start-up (exit code 78).
  ARIES_E_CONFIG: {
    status: 500,
    means: 'The configuration or the cluster file is not valid. Nothing was applied.',
    todo: 'Correct what the message names, then run `aries check`.',
  },
  ARIES_E_PORT_IN_USE: {
    status: 500,
    means: 'Another process listens on a configured address.',
    todo: 'Stop the other process, or use another port. If that process is Aries, `aries status` shows it. A second standalone front needs its own `admin.port` and `gossip.port`.',
  },
  // The command line (exit code 2).
  ARIES_E_USAGE: {
    status: 400,
    means: 'An option or argument is unknown or invalid. Nothing was done.',
    todo: 'Run the command with `--help`.',
  },
  ARIES_E_FILE: {
    status: 500,
    means: 'The command cannot read or write a file on this machine.',
    todo: 'The message gives the reason. Fix its cause, or name another file or folder.',
  },
  ARIES_E_PROJECT_EXISTS: {
    status: 409,
    means: 'The folder already has files that `aries init` creates. Nothing was created.',
    todo: 'Name another folder: `aries init <folder>`.',
  },
  ARIES_E_SETUP_REFUSED: {
    status: 409,
    means: '`aries setup` cannot set the machine up, and has changed nothing.',
    todo: 'Do what the message says, and run the command again.',
  },
  ARIES_E_SETUP_FAILED: {
    status: 500,
    means: 'A step of `aries setup` has failed. The steps before it stay done.',
    todo: 'Fix the cause, and run the command again. It goes on where it has stopped.',
  },
  // Requests.
  ARIES_E_NO_ROUTE: {
    status: 404,
    means: 'No route matches the request.',
    todo: 'Check the path, or add a route to the configuration. `aries check` lists the routes.',
  },
  ARIES_E_NO_FILE: {
    status: 404,
    means: 'The folder of the route has no such file.',
    todo: 'Check the path, and whether the user of the front can read the file. Hidden files and links that leave the folder are not served.',
  },
  ARIES_E_NO_ENDPOINT: {
    status: 404,
    means: 'The admin API or the data port of a node has no such path.',
    todo: 'See docs/reference/http-api.md for the paths of the admin API.',
  },
  ARIES_E_METHOD_NOT_ALLOWED: {
    status: 405,
    means: 'The path exists, but not for this method.',
    todo: 'Use a method from the `Allow` header or the message.',
  },
  ARIES_E_BAD_REQUEST: {
    status: 400,
    means: 'The request is invalid or ambiguous, and was not forwarded.',
    todo: 'Correct the request. The message gives the reason.',
  },
  ARIES_E_CODING_UNKNOWN: {
    status: 501,
    means: 'The request body has a transfer coding other than `chunked`.',
    todo: 'Send the body without that transfer coding. For compressed content use `Content-Encoding`.',
  },
  ARIES_E_WEBSOCKET_VERSION: {
    status: 426,
    means: 'This version of WebSocket is not supported.',
    todo: 'Use a version from the `Sec-WebSocket-Version` header of the response.',
  },
  ARIES_E_METHOD_UNKNOWN: {
    status: 501,
    means: 'The route does not support this method. Nothing was sent to a target.',
    todo: 'Use a method that Node.js supports, or set `forwarder: aries` for the route.',
  },
  ARIES_E_HEAD_TOO_LARGE: {
    status: 431,
    means: 'The request head is too large or has too many lines.',
    todo: 'Send fewer or smaller headers. If the message names a setting, you can raise it.',
  },
  ARIES_E_URI_TOO_LONG: {
    status: 414,
    means: 'The URL is too long.',
    todo: 'Send a shorter URL, with long data in the body.',
  },
  ARIES_E_BODY_TOO_LARGE: {
    status: 413,
    means: 'The request body exceeds the limit of the route.',
    todo: 'Send less data, or raise the limit in the message.',
  },
  ARIES_E_REQUEST_TIMEOUT: {
    status: 408,
    means: 'The client took too long to send its request.',
    todo: 'Send the request faster, or raise the limit in the message.',
  },
  ARIES_E_TIMEOUT: {
    status: 504,
    means: 'The response did not arrive in time.',
    todo: 'The message names the timeout; see docs/reference/config.md.',
  },
  ARIES_E_NO_TARGET: {
    status: 503,
    means: 'No target of the route can accept the request at the moment.',
    todo: 'Try again later (over HTTP, after `Retry-After`). `aries upstreams` shows why servers are unavailable, and `aries status` shows the same for nodes.',
  },
  ARIES_E_BAD_GATEWAY: {
    status: 502,
    means:
      'The target closed the connection or sent an invalid HTTP response. The request was not applied twice.',
    todo: 'Check the target and its log. `aries explain --request ID` names it.',
  },
  ARIES_E_DESTINATION: {
    status: 502,
    means:
      'A `MOVE` or `COPY` of WebDAV names a `Destination` whose route leads to another server, or requires other authentication. Nothing was sent.',
    todo: 'Download the resource and upload it there, as most clients do by themselves.',
  },
  ARIES_E_PROCESS_DIED: {
    status: 502,
    means: 'The process of the worker or task crashed, and so did the next that got the request.',
    todo: 'The request itself may cause the crash. Check the log of the node that the message names.',
  },
  ARIES_E_UPSTREAM_TLS: {
    status: 502,
    means:
      'The certificate of an upstream is untrusted, expired or for another name, or the upstream lacks the requested protocol. Nothing was sent.',
    todo: 'The message gives the reason. Check `ca`, `serverName` and `cert` in the `tls` section of the upstream.',
  },
  ARIES_E_OUTCOME_UNKNOWN: {
    status: 502,
    means:
      'The target failed after it received a request that is not safe to retry. It may have been applied.',
    todo: 'Check the state before you retry. With an `Idempotency-Key`, a retry is never applied twice, except for what a class with `interleaving` changed before a wait.',
  },
  ARIES_E_ORIGIN_REFUSED: {
    status: 403,
    means:
      'A page of another site has asked for a WebSocket of a route with `auth`, and the browser has sent a password or cookies along.',
    todo: 'List the origin of the page in `cors.origins` of the route, with `credentials: true`. A proxy in front of Aries has to pass `Host` on.',
  },
  ARIES_E_ADDRESS_REFUSED: {
    status: 403,
    means: 'The route refuses the address of the client.',
    todo: 'Add the address to `allow` of the route, or remove it from `deny`. Behind a proxy, add the proxy to `front.trustedProxies`.',
  },
  ARIES_E_CERTIFICATE_REQUIRED: {
    status: 403,
    means: 'The listener accepts only clients with a valid certificate (`clientAuth`).',
    todo: 'Connect with a certificate of an authority in `clientAuth.ca`. The message gives the reason.',
  },
  ARIES_E_LOGIN_REQUIRED: {
    status: 401,
    means: 'The request fails `auth` of the route.',
    todo: 'Send a user name and a password, or a valid token, in `Authorization`. The message gives the reason.',
  },
  ARIES_E_CLAIM_MISSING: {
    status: 403,
    means: 'The token is valid, but lacks a required claim.',
    todo: 'Give the user the claim at the identity provider, or change `claims` of the route.',
  },
  ARIES_E_AUTH_UNAVAILABLE: {
    status: 503,
    means:
      'The identity provider or forward auth service did not respond. Nothing was sent to a target.',
    todo: 'The log has the reason. Check the `url` or `jwks` in `auth` of the route.',
  },
  ARIES_E_RATE_LIMITED: {
    status: 429,
    means: 'The request exceeds a rate limit. Nothing was sent to a target.',
    todo: 'Retry after `Retry-After`. The limit is set in `rateLimits` of the route.',
  },
  ARIES_E_OVERLOADED: {
    status: 503,
    means: 'A queue is full, or a member is overloaded. The request was not started.',
    todo: 'Try again after `Retry-After`.',
  },
  ARIES_E_LATENCY_TARGET: {
    status: 503,
    means:
      'The route is overloaded, so the response would have missed its `latencyTargetMs`. The request was not started, and is safe to repeat.',
    todo: 'Try again after `Retry-After`. `aries status` shows the capacity of the route.',
  },
  // Tasks.
  ARIES_E_TASK_FAILED: {
    status: 500,
    means: 'The task threw an error or did not return a Response.',
    todo: 'See the log of the node that the header `aries-node` names.',
  },
  ARIES_E_TASK_TIMEOUT: {
    status: 504,
    means: 'The task exceeded its time limit and was stopped.',
    todo: 'Make the task faster, or raise `pool.taskTimeoutMs`.',
  },
  ARIES_E_TASK_MEMORY: {
    status: 503,
    means: 'The task exceeded its memory limit and was stopped.',
    todo: 'Reduce the memory use of the task, or raise `pool.taskMemoryMb`.',
  },
  // Workers.
  ARIES_E_WORKER_FAILED: {
    status: 500,
    means:
      'The worker threw an error. The changes of that turn were rolled back, unless the message says that they are committed or the class has `interleaving`.',
    todo: 'See the log of the node that the header `aries-node` names.',
  },
  ARIES_E_QUARANTINED: {
    status: 500,
    means:
      'Only in the log: the worker was running when its shared host process crashed, and gets its own for ten minutes.',
    todo: 'Find the cause of the crash in the log entries before it: a native module, the heap limit (`host.memoryMb`), or a turn that never ended. `isolation: process` gives each worker of a class its own process permanently.',
  },
  ARIES_E_KEY_REUSED: {
    status: 422,
    means: 'The `Idempotency-Key` was used with another method, path, body or credentials.',
    todo: 'Use a new key for each new request, and the old key only to repeat the same request. If cookies or headers change between repetitions, set `idempotency.sender` in the route.',
  },
  ARIES_E_REPLY_TOO_LARGE: {
    status: 500,
    means:
      'The response is too large to store for its `Idempotency-Key`. Nothing was applied, unless the class has `interleaving`.',
    todo: 'Return less data, for example an identifier, and serve the rest in another request.',
  },
  // Calls from workers and tasks to workers.
  ARIES_E_CALL_CYCLE: {
    status: 508,
    means:
      'The call would return to a worker that is waiting for it, or it passed through too many workers. Nothing was called.',
    todo: 'The message shows the chain of calls. Remove the cycle, or call from outside the turn.',
  },
  ARIES_E_CALL_UNKNOWN: {
    status: 404,
    means: 'The worker has no public method with this name. Nothing was called.',
    todo: 'Correct the name. It must start with a letter, and the method must be defined on the class itself.',
  },
  ARIES_E_ANSWER_TOO_LARGE: {
    status: 502,
    means:
      'The response to a call exceeds `host.bodyBytesMax`. The changes of a method call were rolled back. They were committed if the call was a `fetch`, or if the class has `interleaving`.',
    todo: 'Return less data, or raise the limit.',
  },
  ARIES_E_STATE_TOO_LARGE: {
    status: 500,
    means:
      "The turn would have made the worker's state larger than its limit, or changed more than one turn can. Nothing was changed; a class with `interleaving` keeps the earlier changes of the event.",
    todo: 'Delete unneeded data, split the worker over several keys, change less in one turn, or raise the limit that the message names.',
  },
  ARIES_E_DATABASE_FILE: {
    status: 503,
    means:
      'The temporary folder of the node is unusable, or too full for the database of the worker. Nothing was changed.',
    todo: 'Free space on the disk that the message names, or set `TMPDIR` of the node to another folder.',
  },
  ARIES_E_WORKER_UNKNOWN: {
    status: 404,
    means: 'No worker with this class and key exists.',
    todo: 'List the workers with `aries ps`.',
  },
  ARIES_E_CLASS_UNKNOWN: {
    status: 404,
    means: 'No route has a worker class with this name.',
    todo: 'Add a route for the worker class, or correct the name.',
  },
  ARIES_E_NOT_OWNER: {
    status: 421,
    means: 'The node does not own the worker. Nothing was applied.',
    todo: 'Look up the owner again. Fronts do this automatically.',
  },
  ARIES_E_HOST_SILENT: {
    status: 503,
    means:
      'The host process of a node does not respond, so the node cannot open workers. Another node takes over.',
    todo: 'If it persists, a worker blocks the process, or the process is paused; see `aries status`.',
  },
  ARIES_E_NOT_REGISTERED: {
    status: 503,
    means:
      'The node is not registered in the store, so it owns no workers. Another node takes them over.',
    todo: 'If it persists, check whether the node can reach the store. `aries status` shows how long the store has been unreachable.',
  },
  ARIES_E_FENCED: {
    status: 503,
    means:
      'The write was rejected, because the worker has a new owner or its node has lost its lease.',
    todo: 'Nothing was applied. Send the request again.',
  },
  ARIES_E_STORE: {
    status: 503,
    means: 'The store is not reachable or rejected the operation. No change was acknowledged.',
    todo: 'The message gives the reason. If the error persists, check the store and the network to it.',
  },
  ARIES_E_STORE_OTHER: {
    status: 503,
    means:
      'The node has another store than its peers, or that of another cluster, or the store file was moved away. The node does not become ready, or ends.',
    todo: 'Set the same `store` for every node of a cluster, and a different one for each cluster, or restore the file. To start with an empty store, stop all nodes first. After renaming the cluster or copying its store, run `aries adopt-store`.',
  },
  ARIES_E_NODE_TWIN: {
    status: 503,
    means: 'Two processes run with the same node id and the same store. The older one stops.',
    todo: 'Use a unique id for each node, and a separate store for each cluster.',
  },
  ARIES_E_STORE_NEWER: {
    status: 503,
    means: 'A newer version of Aries has written the store. Nothing was changed.',
    todo: 'Use the newer version, or configure another store.',
  },
  ARIES_E_CLASS_OLDER: {
    status: 503,
    means:
      "The worker's state was written by a newer version of its class than the one on this node. The worker was not opened.",
    todo: 'Deploy the newer class on every node, or recover a checkpoint from the older version.',
  },
  ARIES_E_MIGRATE_FAILED: {
    status: 500,
    means:
      "The `migrate` function or a new entry of the `schema` of the class could not convert the worker's state to the current version.",
    todo: 'Nothing was changed. Correct what the message names and deploy it, or return to the older class.',
  },
  ARIES_E_FROZEN: {
    status: 503,
    means: 'An operator froze the worker, so it accepts no requests.',
    todo: 'Retry after `Retry-After`. `aries thaw` makes the worker available again.',
  },
  ARIES_E_CHECKPOINT: {
    status: 422,
    means:
      'The file is not a checkpoint or is damaged, or a backup is incomplete. Nothing was changed.',
    todo: 'The message gives the reason. Use another copy of the file.',
  },
  ARIES_E_WORKER_EXISTS: {
    status: 409,
    means: 'The checkpoint would overwrite the state of an existing worker. Nothing was changed.',
    todo: 'Recover it under another name with `--as`, or overwrite it with `--replace`.',
  },
  // Jobs.
  ARIES_E_JOB_REFUSED: {
    status: 422,
    means: 'The module of the job does not exist, or is in no allowed folder.',
    todo: 'The message gives the reason; see `jobs.folders` in docs/reference/config.md.',
  },
  ARIES_E_JOB_TOO_LARGE: {
    status: 422,
    means: 'The job requests more than any node has for jobs.',
    todo: 'Request less with `--cpu` and `--memory`. `jobs.cpu` sets the number of cores for jobs.',
  },
  ARIES_E_JOB_UNKNOWN: {
    status: 404,
    means: 'No job has this id, or it ended long ago and was deleted.',
    todo: 'List the jobs with `aries jobs --all`.',
  },
  ARIES_E_JOB_LOST: {
    status: 503,
    means: 'The node that ran the job failed. It is unknown how much of the job was done.',
    todo: 'Check the effects of the job and run it again. With `--restart` Aries does this automatically, unless the job read standard input.',
  },
  // Cluster operations.
  ARIES_E_NODE_UNKNOWN: {
    status: 404,
    means: 'The cluster has no node with this id.',
    todo: 'List the nodes with `aries nodes`.',
  },
  ARIES_E_REQUEST_UNKNOWN: {
    status: 404,
    means: 'No running front has a recording with this id.',
    todo: 'List the recorded requests with `aries explain --requests`. `front.explain` sets how many are kept.',
  },
  ARIES_E_UPSTREAM_UNKNOWN: {
    status: 404,
    means: 'The front has no upstream with this URL.',
    todo: 'List the upstreams with `aries upstreams`, and write the URL as in the configuration.',
  },
  ARIES_E_CONNECT_REFUSED: {
    status: 403,
    means: 'The destination of a `CONNECT` is not allowed.',
    todo: 'Add the destination to `front.connectTo` if clients need it.',
  },
  ARIES_E_JOIN_REFUSED: {
    status: 403,
    means: 'A node has refused a member that tried to join.',
    todo: 'The message gives the reason; see docs/reference/joining.md.',
  },
  ARIES_E_NO_NODE: {
    status: 503,
    means: 'Every node is drained, cordoned or out of memory, so no worker can open.',
    todo: 'Return a node to service with `aries undrain ID`, or start another node. `aries status` shows which memory is full.',
  },
  ARIES_E_NODE_UNREACHABLE: {
    status: 503,
    means: 'The node does not respond.',
    todo: 'Check `aries nodes`. If the node is not running, start it with `aries node --id ID`. For an upstream, check `aries upstreams`.',
  },
  ARIES_E_NOT_REPLACED: {
    status: 409,
    means:
      'A front could not hand over to a new process, or the copies of a command could not be restarted. The old processes continue to serve.',
    todo: 'The message gives the reason, often the configuration or the new version. Fix it and try again.',
  },
  ARIES_E_TRIAL_RUNS: {
    status: 409,
    means: 'A node has other code on trial, and takes part in one trial at a time.',
    todo: 'Wait for the end of that trial, or undo it with `aries deploy --cancel`.',
  },
  ARIES_E_RELEASE_REFUSED: {
    status: 422,
    means: 'The project cannot become a release, or a member objects to the release.',
    todo: 'Fix what the message names, and run the command again. See docs/reference/releases.md.',
  },
  ARIES_E_PUSH_RUNS: {
    status: 409,
    means: 'Another push or rollback is running.',
    todo: 'Wait for its end, which `aries releases` shows, or take over with `--force`.',
  },
  ARIES_E_MOVE_REFUSED: {
    status: 409,
    means: 'The move did not start: the target refused it, or there is nothing to move.',
    todo: 'The message gives the reason. Remove that cause, then try again.',
  },
  ARIES_E_MOVE_ABORTED: {
    status: 503,
    means: 'The move was aborted. The worker stays where it was, without loss.',
    todo: 'The message gives the reason. Try again.',
  },
  ARIES_E_UNAUTHORIZED: {
    status: 401,
    means: 'The request lacks the cluster key or the password, or came from a web page.',
    todo: 'The message gives the reason. Every front and node needs the same `key`; see docs/reference/admin.md for the admin API.',
  },
  ARIES_E_KEYS: {
    status: 409,
    means: 'The keys of a member cannot be changed in this way now.',
    todo: 'Check `aries keys status`, then run `aries keys rotate` again. It continues from any state.',
  },
  ARIES_E_CERTIFICATE: {
    status: 401,
    means: 'A member refuses the certificate of another, so they do not exchange the cluster keys.',
    todo: 'Give all members certificates of the authority in `certificate.ca`, with names that `certificate.names` allows.',
  },
  ARIES_E_ADMIN_UNREACHABLE: {
    status: 503,
    means: 'No front or node responds at the admin address.',
    todo: 'Start the cluster with `aries dev`, or a load balancer with `aries front`. If it runs elsewhere, name its machines in `ssh`, or its admin port with `--admin host:port`. Unless the message names ssh, the command has connected directly.',
  },
  ARIES_E_SSH: {
    status: 503,
    means:
      'A command could not log in to a machine by SSH, lacks rights there, or found no member.',
    todo: 'Check that `ssh` itself reaches the machine, as root, with sudo, or in the group `aries`: docs/reference/ssh.md.',
  },
  ARIES_E_INTERNAL: {
    status: 500,
    means: 'A bug in Aries.',
    todo: 'Report it together with the surrounding log entries.',
  },
} as const satisfies Record<string, ErrorRow>

export type ErrorCode = keyof typeof rows
export const ERRORS: Readonly<Record<ErrorCode, ErrorRow>> = rows

export function isErrorCode(text: string): text is ErrorCode {
  return Object.hasOwn(ERRORS, text)
}

/** The error format of HTTP responses and of `--json`. It never contains stack traces or secrets. */
export interface ErrorBody {
  readonly error: {
    readonly code: ErrorCode
    readonly message: string
    readonly todo: string
    /** The ID of the failed request, which also appears in the logs. */
    readonly requestId?: string
  }
}

export class AriesError extends Error {
  readonly code: ErrorCode
  /** Set if clients may see the message although other messages with this code are for the log only. */
  readonly isForClients: boolean

  constructor(
    code: ErrorCode,
    message: string,
    options?: { cause?: unknown; isForClients?: boolean },
  ) {
    super(message, options)
    this.name = 'AriesError'
    this.code = code
    this.isForClients = options?.isForClients === true
  }

  get status(): number {
    return ERRORS[this.code].status
  }

  toBody(requestId?: string): ErrorBody {
    const body = errorBody(this.code, this.message)
    return requestId === undefined ? body : { error: { ...body.error, requestId } }
  }
}

export function errorBody(code: ErrorCode, message: string): ErrorBody {
  return { error: { code, message, todo: ERRORS[code].todo } }
}

/** Converts any thrown value to an `AriesError`. Other errors get the code `fallback`. */
export function toAriesError(
  thrown: unknown,
  fallback: ErrorCode = 'ARIES_E_INTERNAL',
): AriesError {
  if (thrown instanceof AriesError) return thrown
  const message = thrown instanceof Error ? thrown.message : String(thrown)
  return new AriesError(fallback, message, { cause: thrown })
}

/** Parses the `ErrorBody` that a peer sent. Returns undefined if `body` is not one. */
export function fromBody(body: unknown): AriesError | undefined {
  const error = (body as Partial<ErrorBody> | null | undefined)?.error
  if (typeof error?.code !== 'string' || !isErrorCode(error.code)) return undefined
  return new AriesError(error.code, String(error.message))
}
