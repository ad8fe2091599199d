import { adminTokens } from '../base/keys.ts'
import { Agent } from '../base/undici.ts'
import { type AdminTerms, adminConnector } from '../wire/admin-connector.ts'
import { HEADER } from '../wire/headers.ts'
import type { ClusterMember, FrontInfo } from './api.ts'
import type { ClusterView } from './cluster-view.ts'
import { adminAddressOf } from './text.ts'

const CONNECT_TIMEOUT_MS = 500
const TIMEOUT_MS = 2_000
/** The receiver of a report of cuts may be busy with its start. */
const REPORT_TIMEOUT_MS = 30_000
const ANSWER_BYTES_MAX = 16 * 1024 * 1024

/** Fronts have no data port, so their admin ports are asked. Those that do not answer in time are left out. */
export async function askFronts(
  view: ClusterView,
  terms: AdminTerms,
  self: FrontInfo | undefined,
): Promise<FrontInfo[]> {
  const agent = agentOf(terms, CONNECT_TIMEOUT_MS)
  const [token] = adminTokens(terms.keys)
  const others = view
    .cluster()
    .members.filter(
      ({ id, role, state }) => role === 'front' && isReachable(state) && id !== view.self.id,
    )
  const answers = await Promise.allSettled(others.map((front) => ask(agent, front, token)))
  void agent.destroy()
  const reported = answers.flatMap((each) => (each.status === 'fulfilled' ? [each.value] : []))
  return self === undefined ? reported : [self, ...reported]
}

/** Tells the process that serves at the admin `address` of a front how many responses a replaced process has cut. */
export async function sendCutResponses(
  front: { readonly id: string; readonly address: string },
  terms: AdminTerms,
  count: number,
): Promise<void> {
  const agent = agentOf(terms, REPORT_TIMEOUT_MS)
  const [token] = adminTokens(terms.keys)
  try {
    await agent.request({
      origin: `http://${front.address}`,
      path: `/api/fronts/${front.id}/cut-responses`,
      method: 'POST',
      headers: { ...headersFor(front, token), 'content-type': 'application/json' },
      body: JSON.stringify({ count }),
      signal: AbortSignal.timeout(REPORT_TIMEOUT_MS),
    })
  } finally {
    void agent.destroy()
  }
}

function agentOf(terms: AdminTerms, connectTimeoutMs: number): InstanceType<typeof Agent> {
  return new Agent({
    connect: adminConnector(() => terms, connectTimeoutMs),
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

async function ask(
  agent: Agent,
  front: ClusterMember,
  token: string | undefined,
): Promise<FrontInfo> {
  const { statusCode, body } = await agent.request({
    origin: `http://${adminAddressOf(front)}`,
    path: '/api/front',
    method: 'GET',
    headers: headersFor(front, token),
    signal: AbortSignal.timeout(TIMEOUT_MS),
  })
  const answer: unknown = await body.json()
  if (statusCode !== 200)
    throw new Error(
      `front ${front.id} answered with status ${statusCode}; see the log of that front`,
    )
  return answer as FrontInfo
}
