/** The steps of `POST /api/releases/{id}`, and their client. */

import { Readable } from 'node:stream'
import { json } from 'node:stream/consumers'
import { requestOf } from '../../admin/operation.ts'
import { OPERATIONS, type OperationName } from '../../admin/operations.ts'
import type { TrafficCounts } from '../../admin/traffic-info.ts'
import { AriesError, fromBody } from '../../base/errors.ts'
import { adminTokens } from '../../base/keys.ts'
import type { Values } from '../../base/project-variables.ts'
import { Agent } from '../../base/undici.ts'
import type { CommandMove } from '../../config/command-changes.ts'
import type { BeforePlace } from '../../config/linked-folders.ts'
import type { StopPhase } from '../../member/release-follower.ts'
import { adminConnector, isTunnelled, UNKNOWN_KEY, wayTo } from '../../wire/admin-connector.ts'
import { HEADER } from '../../wire/headers.ts'
import type { JobProgress } from '../../wire/job.ts'
import type { Ledger, Terms } from './ledger.ts'

/** A member gives a push up when its command has been silent for this long. */
export const SILENCE_MS_MAX = 15_000
/** A busy member must not make a push fail. One that is known to be away must not delay it. */
const CONNECT_TIMEOUT_MS = { usual: 15_000, brief: 3_000 }
/** For steps that read or write a whole release. */
export const LONG_STEP_MS = 600_000
const STEP_MS = 20_000
/** Longer commands are shortened in messages and in `aries jobs`. */
export const COMMAND_TEXT_LENGTH_MAX = 200

export interface Peer {
  readonly id: string
  readonly role: 'front' | 'node'
  /** Of its admin port. */
  readonly address: string
  /** Gossip says that it is dead or has left. */
  readonly isAway: boolean
}

export interface MemberState {
  readonly id: string
  readonly cluster: string
  readonly members: readonly Peer[]
  /** Those that have stopped in order, as gossip says. `members` lacks them if they had joined. */
  readonly left?: readonly string[] | undefined
  /** The same for members that share a folder of releases. */
  readonly folderId: string
  readonly ledger: Ledger
  /** The tokens of the commands that it hears from. */
  readonly tokens: readonly string[]
  /** It waits for its first release. */
  readonly isWaiting: boolean
  readonly hasStore: boolean
  /** It serves what its ledger says. */
  readonly isSettled: boolean
  readonly isReady: boolean
  /** Always true. The `aries push` of 0.9.0 expects it, and otherwise refuses a release with a `command`. */
  readonly knowsCommands?: boolean
  /** See `NodeCode`. */
  readonly copyFailure?: string | undefined
  readonly copyDelay?: string | undefined
  readonly stopPhase?: StopPhase | undefined
  /** Why it is not settled. */
  readonly trouble?: string | undefined
  /** Why its disk does not have its ledger. */
  readonly unsaved?: string | undefined
  /** The releases on its machine. */
  readonly releases: readonly string[]
  /** Always true. The `aries push` of 0.9.0 expects it, and otherwise refuses `push.before` and `push.check`. */
  readonly knowsPushCommands?: boolean
  /** Absent: a running member of 0.9.0. */
  readonly knowsVariables?: boolean
  /** Absent: a running member of 0.9.0, whose `offer` takes only a whole manifest. */
  readonly knowsPatches?: boolean
}

/** Names of variables of `aries env`. */
export interface VariablesInfo {
  /** The machine has its own value. */
  readonly overriding: readonly string[]
  /** The member lacks the key. */
  readonly closed: readonly string[]
}

/** What a member that has no objection says of a release. */
export interface Findings {
  readonly routes: { added: string[]; changed: string[]; removed: string[] }
  readonly commands: Findings['routes']
  readonly settings: readonly string[]
  /** Routes and listeners with traffic that the release removes. */
  readonly losses: readonly string[]
  /** Why a front cannot open the store of a release that brings the cluster its first nodes. */
  readonly storeProblem: string | undefined
  /** The release is stored data of 0.7.0 to 0.9.0, and its tasks and workers have had another working directory. */
  readonly hasLostDirectory?: boolean | undefined
  /**
   * Of a node with a Cloudflare project: the environment that it runs, and the one that the build has recorded.
   * Empty: the top level of the wrangler file. Undefined: not known.
   */
  readonly environments?: { running?: string | undefined; built?: string | undefined } | undefined
  readonly warnings: readonly string[]
  readonly restartNote: string | undefined
  /** Of the release's cluster file, and of the one that the member has. */
  readonly epochs: { readonly pushed: number | undefined; readonly active: number }
  /** The cluster file no longer has the member. */
  readonly leaves: boolean
  /** The machine could not fetch the release with the ledger's cluster file. */
  readonly lacksMap: boolean
  readonly needsDeploy: boolean
  /** The node has started its code before the last edit of its environment file. */
  readonly hasOldEnvironment?: boolean
  readonly hasModules: boolean
  readonly addsModules: boolean
  readonly trialMs: number
  /** Only the `aries push` of 0.9.0 reads it, and would otherwise deploy to one node after another. */
  readonly rollout?: 'parallel'
  /** A staged release keeps the classes that it removes, so only the accepted release shows who misses them. */
  readonly removesClasses?: boolean
  /** Set if the push both removes and adds classes, as the rename of a module does. */
  readonly replacedClasses?: { removed: string[]; added: string[] } | undefined
  /** The code stays, and only the numbers of copies change. */
  readonly onlyScales?: boolean | undefined
  /** The pinned commands with `stop-first`. */
  readonly movedCommands?: readonly CommandMove[] | undefined
  /** Why this node cannot run `push.before`. */
  readonly beforeProblem?: string | undefined
  /** See `placeOfBefore`. */
  readonly beforePlace?: BeforePlace | undefined
  /** The names of the secret variables that `push.before` does not get. */
  readonly withheldVariables?: readonly string[]
  /** Whether the release has `push.check`. */
  readonly hasCheck?: boolean
  /** `push.checkTimeoutMs`, which may come from a variable of the members. */
  readonly checkTimeoutMs?: number
}

interface OfPush {
  readonly token: string
  readonly release: string
}

/** The steps whose input and result are JSON. */
export interface Steps {
  state(input: { asksStore?: boolean }): MemberState
  /** `version`: `rankOf` the ledger that the caller has. */
  newer(input: { version: number }): { ledger?: Ledger }
  /** What a machine that fetches the release cannot tell from its files. See `Summary`. */
  past(input: { release: string }): { worksInRelease: boolean }
  /** `replacedBy`: who has begun another push or rollback since. */
  heartbeat(input: { token: string; isOver?: boolean }): { replacedBy?: string | undefined }
  /** The compare-and-set. With `asksStore`, a member that has no store any more refuses. */
  decide(input: { ledger: Ledger; asksStore?: boolean }): { isWritten: boolean }
  adopt(input: { ledger: Ledger }): object
  /** A node ends its running deploy or trial, and then answers. */
  giveway(input: OfPush): object
  /** `warning`: the machine has the release, but not as it was pushed. */
  fetch(input: OfPush): { warning?: string | undefined }
  /** A running member of 0.9.0 expects `knowsPushCommands`, and otherwise refuses `push.before` and `push.check`. */
  check(input: OfPush & { isRollback: boolean; knowsPushCommands?: boolean }): Findings
  /** A node starts `push.before` of the release, unless the store has this job already. `text`: see `PushJob`. */
  runbefore(input: OfPush & { job: string; text: string }): object
  /** See `PushJobs.read`. */
  beforejob(input: OfPush & { job: string; from?: number | undefined }): JobProgress
  /** See `Migrations.isHeld`. */
  hold(input: OfPush & { isHeld: boolean }): object
  /**
   * The member takes the release's configuration without its cluster file. A node keeps its code until a deploy.
   * With `terms`, a node accepts the release before that deploy migrates more than the first share.
   */
  stage(input: OfPush & { terms?: Terms }): object
  unstage(input: OfPush): object
  traffic(input: OfPush): TrafficCounts & { isStaged: boolean; stopPhase?: StopPhase | undefined }
  /** See `MemberVariables`, for these three. */
  seal(input: { values: Values }): { sealed: Values }
  variables(input: object): VariablesInfo
  storedvariables(input: OfPush): { sealed: Values; closed: readonly string[] }
  /** The deleted files that a front still serves. */
  kept(input: object): { files: readonly string[] }
}

/**
 * `offer` takes a manifest, or with `base` a patch for that of another release, and returns an `Offer`. `fill` takes the missing files.
 * `manifest` and `send` give both.
 */
export type StreamStep = 'offer' | 'fill' | 'manifest' | 'send'

export interface Offer {
  /** The indexes of the entries that the machine lacks. Absent: it has the release. */
  readonly missing?: readonly number[]
  /** The patch is of no use, so the machine needs the whole manifest. */
  readonly lacksBase?: boolean
}

interface AdminRequest {
  readonly method: 'GET' | 'POST'
  readonly path: string
  readonly headers?: Record<string, string>
  readonly body?: string | Buffer | Readable
}

function stepRequest(path: string, body: string | Buffer | Readable): AdminRequest {
  const headers = { 'content-type': OPERATIONS.releaseStep.upload! }
  return { method: 'POST', path: `/api/releases/${path}`, headers, body }
}

export class StepClient {
  readonly #peer: Pick<Peer, 'address'> & { readonly id?: string }
  readonly #tokens: string[]
  readonly #agent: Agent

  constructor(
    peer: Pick<Peer, 'address'> & { readonly id?: string },
    keys: readonly string[],
    patience: keyof typeof CONNECT_TIMEOUT_MS = 'usual',
  ) {
    this.#peer = peer
    this.#tokens = isTunnelled() ? [] : adminTokens(keys)
    this.#agent = new Agent({
      connect: adminConnector(() => ({ keys }), CONNECT_TIMEOUT_MS[patience]),
      allowH2: false,
    })
  }

  async call<S extends keyof Steps>(
    step: S,
    input: Parameters<Steps[S]>[0],
    timeoutMs = STEP_MS,
  ): Promise<ReturnType<Steps[S]>> {
    return this.read(this.#open(stepRequest(step, JSON.stringify(input)), timeoutMs))
  }

  /** Call another step first, which finds the key that the member has. */
  stream(
    step: StreamStep,
    query: Partial<OfPush> & { readonly base?: string },
    body: string | Buffer | Readable = '',
  ): Promise<Readable> {
    const path = `${step}?${new URLSearchParams(query).toString()}`
    return this.#open(stepRequest(path, body), LONG_STEP_MS)
  }

  /** An operation of the admin API. */
  operate(name: OperationName, params?: object): Promise<unknown> {
    return this.read(this.#open(requestOf(OPERATIONS[name], params), STEP_MS))
  }

  async read<T>(response: Promise<Readable>): Promise<T> {
    return (await json(await response).catch((error: Error) => this.#unreachable(error))) as T
  }

  close(): void {
    void this.#agent.destroy()
  }

  async #open(request: AdminRequest, timeoutMs: number): Promise<Readable> {
    const { address, id } = this.#peer
    for (let triesLeft = this.#tokens.length; ; triesLeft--) {
      const response = await this.#agent
        .request({
          origin: `http://${address}`,
          ...request,
          headers: {
            ...request.headers,
            [HEADER.auth]: this.#tokens[0] ?? '',
            ...(id !== undefined && { [HEADER.member]: id }),
          },
          headersTimeout: timeoutMs,
          bodyTimeout: STEP_MS,
        })
        .catch((error: Error) => this.#unreachable(error))
      if (response.statusCode === 200) return response.body
      const error = fromBody(await response.body.json().catch(() => undefined))
      if (response.statusCode === 401 && triesLeft > 1 && !(request.body instanceof Readable)) {
        this.#tokens.push(this.#tokens.shift()!)
      } else
        throw (
          error ??
          this.#unreachable(new Error('the server at that address is not the admin API of Aries'))
        )
    }
  }

  #unreachable(error: NodeJS.ErrnoException): never {
    if (error instanceof AriesError) throw error
    const why = error.code === UNKNOWN_KEY ? 'it has another cluster key' : error.message
    const message = `the connection to ${wayTo(this.#peer.address)} has failed: ${why}`
    throw new AriesError('ARIES_E_ADMIN_UNREACHABLE', message, { cause: error })
  }
}
