import type { Dispatcher } from 'undici'
import { adminTokens } from '../base/keys.ts'
import { Agent } from '../base/undici.ts'
import { type AdminTerms, adminConnector } from '../wire/admin-connector.ts'
import { HEADER } from '../wire/headers.ts'
import type { ClusterMember, FrontInfo } from './api.ts'
import type { ReplacedOrders, ReplacedReport } from './replaced-report.ts'
import { adminAddressOf } from './text.ts'

const CONNECT_TIMEOUT_MS = 500
const TIMEOUT_MS = 2_000
/** The receiver of a report may be busy with its start. */
const REPORT_TIMEOUT_MS = 30_000
const ANSWER_BYTES_MAX = 16 * 1024 * 1024

type FrontPlace = Pick<ClusterMember, 'id' | 'state'> & Parameters<typeof adminAddressOf>[0]

interface OwnFront {
  readonly id: string
  /** Of the admin port, which the process that serves has. */
  readonly address: string
}

/** Whether one of the fronts says that it takes clients. */
export async function isAnyReady(
  fronts: readonly FrontPlace[],
  terms: AdminTerms,
): Promise<boolean> {
  return (await askFronts(fronts, terms)).some(({ status }) => status.ready && !status.isDrained)
}

/** Fronts have no data port, so their admin ports are asked. Those that do not answer in time are left out. */
export async function askFronts(
  fronts: readonly FrontPlace[],
  terms: AdminTerms,
): Promise<FrontInfo[]> {
  const agent = agentOf(terms, CONNECT_TIMEOUT_MS)
  const [token] = adminTokens(terms.keys)
  const answers = await Promise.allSettled(
    fronts.filter(({ state }) => isReachable(state)).map((front) => ask(agent, front, token)),
  )
  void agent.destroy()
  return answers.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
}

/** Tells the process that serves how many responses a replaced process has cut. */
export async function sendCutResponses(
  front: OwnFront,
  terms: AdminTerms,
  count: number,
): Promise<void> {
  await post(front, terms, 'cut-responses', { count })
}

export function sendReport(
  front: OwnFront,
  terms: AdminTerms,
  report: ReplacedReport,
): Promise<ReplacedOrders> {
  return post(front, terms, 'replaced', report) as Promise<ReplacedOrders>
}

async function post(
  front: OwnFront,
  terms: AdminTerms,
  endpoint: string,
  content: object,
): Promise<unknown> {
  const agent = agentOf(terms, REPORT_TIMEOUT_MS)
  const [token] = adminTokens(terms.keys)
  try {
    const response = await agent.request({
      origin: `http://${front.address}`,
      path: `/api/fronts/${front.id}/${endpoint}`,
      method: 'POST',
      headers: { ...headersFor(front, token), 'content-type': 'application/json' },
      body: JSON.stringify(content),
      signal: AbortSignal.timeout(REPORT_TIMEOUT_MS),
    })
    return await answerOf(front, response)
  } finally {
    void agent.destroy()
  }
}

function agentOf(terms: AdminTerms, connectTimeoutMs: number): InstanceType<typeof Agent> {
  return new Agent({
    connect: adminConnector(() => terms, connectTimeoutMs, { isLoopbackPlain: true }),
    allowH2: false,
    maxResponseSize: ANSWER_BYTES_MAX,
  })
}

function headersFor({ id }: { id: string }, token: string | undefined): Record<string, string> {
  return { [HEADER.member]: id, ...(token !== undefined && { [HEADER.auth]: token }) }
}

function isReachable(state: ClusterMember['state']): boolean {
  return state === 'alive' || state === 'suspect'
}

async function ask(agent: Agent, front: FrontPlace, token: string | undefined): Promise<FrontInfo> {
  const response = await agent.request({
    origin: `http://${adminAddressOf(front)}`,
    path: '/api/front',
    method: 'GET',
    headers: headersFor(front, token),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  })
  return (await answerOf(front, response)) as FrontInfo
}

async function answerOf(
  front: { readonly id: string },
  { statusCode, body }: Dispatcher.ResponseData,
): Promise<unknown> {
  const answer: unknown = await body.json()
  if (statusCode !== 200)
    throw new Error(
      `front ${front.id} answered with status ${statusCode}; see the log of that front`,
    )
  return answer
}
