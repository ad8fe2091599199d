/** Reads the input of a step, and calls the follower. The guard of the admin API has seen the cluster key. */
import type { IncomingMessage } from 'node:http'
import { z } from 'zod'
import { jsonAnswer, RawAnswer } from '../../admin/handlers.ts'
import { liftTimeLimit } from '../../admin/request-limit.ts'
import { AriesError } from '../../base/errors.ts'
import { jobId } from '../../wire/job.ts'
import { parseJsonObject, readBody } from '../../wire/read-body.ts'
import { ledgerSchema, rankOf, termsSchema } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import { COMMAND_TEXT_LENGTH_MAX, type Steps, type StreamStep } from '../shared/steps.ts'
import type { Follower } from './follower.ts'

const INPUT_BYTES_MAX = 256 * 1024
const UPLOAD_CHECK_MS = 1_000
const BYTES = { 'content-type': 'application/octet-stream' }

const inputSchema = z.object({
  token: z.string().max(100).default(''),
  release: z.string().default(''),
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
]

const JSON_STEPS: {
  readonly [S in keyof Steps]: (follower: Follower, input: Input) => Result<S> | Promise<Result<S>>
} = {
  state: (follower, { asksStore }) => follower.state(asksStore),
  newer: ({ ledger }, { version }) => (rankOf(ledger) > version ? { ledger } : {}),
  heartbeat: (follower, { token, isOver }) => ({ replacedBy: follower.heartbeat(token, isOver) }),
  decide: async (follower, { ledger, asksStore }) => ({
    isWritten: await follower.copy.decide(ledger ?? malformed(), asksStore),
  }),
  adopt: (follower, { ledger }) => follower.copy.adopt(ledger ?? malformed()).then(() => ({})),
  giveway: (follower) => follower.giveWay().then(() => ({})),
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
  traffic: (follower) => follower.traffic(),
  kept: async (follower) => ({ files: await follower.keptFiles() }),
}

const STREAM_STEPS: Readonly<
  Record<
    StreamStep,
    (follower: Follower, release: string, body: IncomingMessage) => Promise<RawAnswer>
  >
> = {
  offer: async ({ folder, copy }, release, body) =>
    jsonAnswer(await folder.offer(release, body, copy.record)),
  fill: async ({ folder }, release, body) => jsonAnswer(await folder.fill(release, body)),
  manifest: async ({ folder }, release) => new RawAnswer(folder.manifestOf(release), BYTES),
  send: async ({ folder }, release, body) => new RawAnswer(folder.contentsOf(release, body), BYTES),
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
  if (OF_THE_LEADER.includes(step)) follower.mustLead(input)
  if (step === 'offer' || step === 'fill')
    endWithCommand(request, () => follower.commands.has(input.token))
  if (isStream) return STREAM_STEPS[step as StreamStep](follower, input.release, request)
  const run: (follower: Follower, input: Input) => unknown = JSON_STEPS[step as keyof Steps]
  return jsonAnswer(await run(follower, input))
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
