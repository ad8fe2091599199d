/** Answers the steps of a push. Those that change what the member runs go to the follower. The guard of the admin API has seen the cluster key. */
import type { IncomingMessage } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { z } from 'zod'
import { jsonAnswer, RawAnswer } from '../../admin/handlers.ts'
import { liftTimeLimit } from '../../admin/request-limit.ts'
import { AriesError } from '../../base/errors.ts'
import { jobId } from '../../wire/job.ts'
import { parseJsonObject, readBody } from '../../wire/read-body.ts'
import { ledgerSchema, newest, rankOf, runningAttempt, termsSchema } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import {
  COMMAND_TEXT_LENGTH_MAX,
  type MemberState,
  type Steps,
  type StreamStep,
} from '../shared/steps.ts'
import { keptFiles } from './asset-list.ts'
import type { Follower } from './follower.ts'

const INPUT_BYTES_MAX = 512 * 1024
const UPLOAD_CHECK_MS = 1_000
/** Less than the command waits for a step. */
const GIVE_WAY_MS_MAX = 15_000
const POLL_MS = 20
const BYTES = { 'content-type': 'application/octet-stream' }

const inputSchema = z.object({
  token: z.string().max(100).default(''),
  release: z.string().default(''),
  base: z.string().optional(),
  version: z.number().default(0),
  ledger: ledgerSchema.optional(),
  terms: termsSchema.optional(),
  asksStore: z.boolean().default(false),
  isOver: z.boolean().default(false),
  isRollback: z.boolean().default(false),
  isHeld: z.boolean().default(false),
  job: z.string().optional(),
  text: z.string().max(COMMAND_TEXT_LENGTH_MAX).default(''),
  from: z.int().min(0).optional(),
  values: z.record(z.string(), z.string()).default({}),
})

type Input = z.output<typeof inputSchema>
type Result<S extends keyof Steps> = ReturnType<Steps[S]>

const OF_THE_LEADER = [
  'giveway',
  'fetch',
  'check',
  'stage',
  'unstage',
  'traffic',
  'offer',
  'fill',
  'runbefore',
  'beforejob',
  'hold',
  'storedvariables',
]

const JSON_STEPS: {
  readonly [S in keyof Steps]: (follower: Follower, input: Input) => Result<S> | Promise<Result<S>>
} = {
  state: (follower, { asksStore }) => stateOf(follower, asksStore),
  newer: ({ ledger }, { version }) => (rankOf(ledger) > version ? { ledger } : {}),
  past: async ({ folder }, { release }) => ({
    worksInRelease: (await folder.summaryOf(release)).worksInRelease === true,
  }),
  heartbeat: (follower, { token, isOver }) => ({ replacedBy: heartbeat(follower, token, isOver) }),
  decide: async (follower, { ledger, asksStore }) => ({
    isWritten: await follower.copy.decide(ledger ?? malformed(), asksStore),
  }),
  adopt: (follower, { ledger }) => follower.copy.adopt(ledger ?? malformed()).then(() => ({})),
  giveway: (follower) => giveWay(follower).then(() => ({})),
  fetch: async (follower, { release }) => ({ warning: await follower.fetch(release) }),
  check: (follower, { token, release, isRollback }) => follower.check(token, release, isRollback),
  runbefore: async ({ before }, { release, job, text }) => {
    await before.start(release, jobId(job), text)
    return {}
  },
  beforejob: ({ before }, { release, job, from }) => before.read(release, jobId(job), from),
  hold: (follower, { token, isHeld }) => {
    follower.holder = isHeld ? token : undefined
    return {}
  },
  stage: (follower, { token, terms }) => follower.stage(token, terms).then(() => ({})),
  unstage: (follower) => follower.unstage().then(() => ({})),
  traffic: trafficOf,
  seal: ({ sources }, { values }) => ({ sealed: sources.variables.seal(values) }),
  variables: ({ sources }) => sources.variables.info(),
  storedvariables: ({ sources, init }, { release }) =>
    sources.variables.inStoreOf(release, init.log),
  kept: async ({ sources }) => ({
    files: await keptFiles(sources.serving?.member.config.pushedFiles),
  }),
}

const STREAM_STEPS: Readonly<
  Record<
    StreamStep,
    (follower: Follower, input: Input, body: IncomingMessage) => Promise<RawAnswer>
  >
> = {
  offer: async ({ folder, copy }, { release, base }, body) =>
    jsonAnswer(await folder.offer(release, body, copy.record, { worksInRelease: true, base })),
  fill: async ({ folder }, { release }, body) => jsonAnswer(await folder.fill(release, body)),
  manifest: async ({ folder }, { release }) => new RawAnswer(folder.manifestOf(release), BYTES),
  send: async ({ folder }, { release }, body) =>
    new RawAnswer(folder.contentsOf(release, body), BYTES),
}

export async function answerStep(
  follower: Follower,
  step: string,
  request: IncomingMessage,
): Promise<RawAnswer> {
  if (follower.hasOptedOut)
    refuse(
      'its machine no longer accepts releases, because the configuration of that machine has no `releases`',
    )
  const isStream = Object.hasOwn(STREAM_STEPS, step)
  if (!isStream && !Object.hasOwn(JSON_STEPS, step)) malformed()
  const given = isStream
    ? Object.fromEntries(new URLSearchParams(request.url?.split('?')[1]))
    : parseJsonObject(await readBody(request, INPUT_BYTES_MAX))
  const input = inputSchema.safeParse(given).data ?? malformed()
  if (OF_THE_LEADER.includes(step)) mustLead(follower, input)
  if (step === 'offer' || step === 'fill')
    endWithCommand(request, () => follower.commands.has(input.token))
  if (isStream) return STREAM_STEPS[step as StreamStep](follower, input, request)
  const run: (follower: Follower, input: Input) => unknown = JSON_STEPS[step as keyof Steps]
  return jsonAnswer(await run(follower, input))
}

async function stateOf(follower: Follower, asksStore: boolean): Promise<MemberState> {
  const { store } = follower.sources
  if (asksStore && store) await follower.copy.adopt(newest([(await store.read()).ledger]))
  const { ledger } = follower
  const { serving, members } = follower.sources
  const { copyFailure, copyDelay } = serving?.code?.() ?? {}
  return {
    id: follower.init.id,
    cluster: serving?.member.config.map.cluster ?? follower.init.loader.machine!.map.map.cluster,
    members,
    left: serving?.view
      .cluster()
      .members.flatMap(({ id, state }) => (state === 'left' ? [id] : [])),
    folderId: follower.folder.id,
    ledger,
    tokens: follower.commands.tokens,
    isWaiting: serving === undefined,
    hasStore: store !== undefined,
    isSettled: follower.isSettled,
    stopPhase: serving?.member.stopPhase,
    isReady: serving?.view.self.ready === true,
    knowsCommands: true,
    copyFailure,
    copyDelay,
    trouble: follower.trouble,
    unsaved: follower.copy.unsaved,
    releases: await follower.folder.releases(),
    knowsPushCommands: true,
    knowsVariables: true,
    knowsPatches: true,
  }
}

/** Returns who has begun another push or rollback since that of this token. */
function heartbeat(follower: Follower, token: string, isOver: boolean): string | undefined {
  follower.commands.onHeartbeat(token, isOver)
  const { history } = follower.ledger
  const own = history.findIndex((attempt) => attempt.token === token)
  return own === -1 ? undefined : history[own + 1]?.by
}

/** Throws `ARIES_E_PUSH_RUNS` unless the ledger says that this command pushes this release. */
function mustLead(
  follower: Follower,
  { token, release }: { token: string; release: string },
): void {
  const attempt = runningAttempt(follower.ledger)
  if (attempt?.token === token && attempt.release === release) return
  throw new AriesError('ARIES_E_PUSH_RUNS', 'a newer push has replaced this push')
}

/** Resolves when no deploy runs on the node any more, or after a time. */
async function giveWay(follower: Follower): Promise<void> {
  const code = follower.sources.serving?.code
  // Another deploy may have waited for the running one.
  for (const endMs = performance.now() + GIVE_WAY_MS_MAX; performance.now() < endMs;) {
    if (!code?.().isDeploying) return
    code().giveWay()
    await sleep(POLL_MS)
  }
}

function trafficOf(follower: Follower) {
  const counts =
    follower.sources.serving?.traffic?.() ??
    refuse(
      'this member is not a running front, so it cannot report traffic for the trial of a new configuration',
    )
  const { stopPhase } = follower.sources.serving!.member
  return { ...counts, isStaged: follower.staged !== undefined, stopPhase }
}

/**
 * An upload may take any time while its command is heard. A computer that is cut off closes no connection, and the next
 * push or rollback would wait behind its upload.
 */
function endWithCommand(upload: IncomingMessage, isHeard: () => boolean): void {
  liftTimeLimit(upload)
  const timer = setInterval(() => {
    if (upload.complete || upload.destroyed) clearInterval(timer)
    else if (!isHeard()) upload.destroy()
  }, UPLOAD_CHECK_MS).unref()
}

function malformed(): never {
  throw new AriesError(
    'ARIES_E_BAD_REQUEST',
    'the member does not understand this request of a push or rollback; check that the command and the member are the same version of Aries',
  )
}
