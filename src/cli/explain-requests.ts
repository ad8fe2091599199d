import type { AttemptDetail, RequestDetail, TargetCost } from '../admin/request-detail.ts'
import { ageSince, type Column, harmless, milliseconds, table } from '../admin/text.ts'
import { AriesError } from '../base/errors.ts'
import { commandIn } from '../config/command-line.ts'
import { eachFront } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { print, printJson } from './terminal/output.ts'

const LIST: readonly Column<RequestDetail>[] = [
  { title: 'REQUEST', widthMax: 34, cell: ({ id }) => id },
  { title: 'FRONT', cell: ({ front }) => front },
  { title: 'AGE', cell: ({ atMs }) => ageSince(atMs) },
  { title: 'METHOD', cell: ({ method }) => method },
  { title: 'PATH', widthMax: 40, cell: ({ path }) => path },
  { title: 'STATUS', right: true, cell: ({ status }) => status },
  { title: 'TIME', right: true, cell: ({ ms }) => milliseconds(ms) },
  {
    title: 'ATTEMPTS',
    right: true,
    cell: ({ attempts, target }) => attempts.length || (target ? '' : 0),
  },
  { title: 'TARGET', cell: ({ attempts, target }) => attempts.at(-1)?.target ?? target ?? '' },
]

const ATTEMPTS: readonly Column<AttemptDetail>[] = [
  { title: 'ATTEMPT', cell: ({ why }, i) => `${i + 1} ${why}` },
  { title: 'TARGET', cell: targetOf },
  { title: 'BY', cell: ({ by = '' }) => by },
  { title: 'WAITED', right: true, cell: ({ waitedMs }) => timeText(waitedMs) },
  { title: 'CHOSEN', right: true, cell: ({ chosenMs }) => timeText(chosenMs) },
  { title: 'CONNECTED', right: true, cell: connectedText },
  { title: 'SENT', right: true, cell: ({ sentMs }) => timeText(sentMs) },
  { title: 'HEAD', right: true, cell: ({ headMs }) => timeText(headMs) },
  { title: 'END', right: true, cell: ({ endMs }) => timeText(endMs) },
  { title: 'RESULT', cell: ({ failure, status = 'cancelled' }) => failure ?? status },
]

export type ExplainRequestsOptions = ReadOptions & { readonly request?: string }

/** `aries explain --requests` and `aries explain --request <id>`: asks every front. */
export async function explainRequests(options: ExplainRequestsOptions): Promise<void> {
  const { request, json } = options
  const answers = await eachFront(options, (client) => client.call('requests', { id: request }))
  const details = answers.flatMap(([, each]) => each).sort((a, b) => b.atMs - a.atMs)
  if (request !== undefined && details.length === 0) {
    throw new AriesError(
      'ARIES_E_REQUEST_UNKNOWN',
      `no front has a record of request ${request}; a record can take a second to appear, and fronts keep only some recent failures and the requests that front.explain selects`,
    )
  }
  if (json) printJson(details)
  else if (request !== undefined) print(details.map(detailText).join('\n\n'))
  else if (details.length === 0)
    print('no requests are recorded; the setting front.explain selects the requests to record')
  else print(table(LIST, details))
}

function detailText(detail: RequestDetail): string {
  const { id, method, path, http, front, shard, atMs, route, kind, status, error, ms } = detail
  const { attempts, unchosen, traceId, target, why } = detail
  const when = `${ageSince(atMs)} ago`
  const where = route === undefined ? 'no route' : `route ${route} (${kind})`
  const lines = [
    harmless(`${method} ${path} (HTTP/${http}) at ${front}, shard ${shard}, ${when}`),
    harmless(`request ${id}${traceId === undefined || traceId === id ? '' : `, trace ${traceId}`}`),
    harmless(`${where}; ${endText(status, error)} after ${milliseconds(ms)}`),
  ]
  if (detail.latencyTarget !== undefined) {
    const { targetMs, capacityPerSecond: rate } = detail.latencyTarget
    const capacity = rate === 0 ? 'not reached' : `${rate.toFixed(1)}/s for this front`
    lines.push(`latency target ${milliseconds(targetMs)}, capacity ${capacity}`)
  }
  if (why !== undefined) lines.push(harmless(why))
  if (attempts.length === 0 && target !== undefined) {
    lines.push(harmless(`last target ${target}: its log may have more about request ${id}`))
  }
  if (attempts.length > 0) lines.push('', table(ATTEMPTS, attempts))
  for (const [i, attempt] of attempts.entries()) {
    const { candidates = [] } = attempt
    if (candidates.length === 0) continue
    lines.push('', `candidates of attempt ${i + 1}`, candidatesText(candidates, targetOf(attempt)))
  }
  if (unchosen !== undefined && unchosen.length > 0) {
    lines.push(
      '',
      'targets that were considered last, of which none could be chosen',
      candidatesText(unchosen),
    )
  }
  return lines.join('\n')
}

/** For a command, the copy among the candidates, as in `command:web n1:41234`. */
function targetOf({ target, address, candidates }: AttemptDetail): string {
  if (commandIn(target) === undefined) return target
  return candidates?.find(({ id }) => id.endsWith(`:${address.port}`))?.id ?? target
}

function endText(status: number, error: string | undefined): string {
  if (status === 499) return 'the client disconnected'
  if (status === 0) return 'the response was cut off'
  return error === undefined ? String(status) : `${status} ${error}`
}

function connectedText({ connectedMs, reused }: AttemptDetail): string {
  return `${timeText(connectedMs)}${reused === false ? ' (new)' : ''}`
}

function timeText(ms: number | undefined): string {
  return ms === undefined ? '' : milliseconds(ms)
}

function candidatesText(candidates: readonly TargetCost[], chosen?: string): string {
  const result = ({ id, excluded, compared }: TargetCost): string =>
    excluded ?? (id === chosen ? 'chosen' : compared ? '' : 'not drawn')
  return table(
    [
      { title: 'TARGET', cell: ({ id }) => id },
      { title: 'COST', right: true, cell: ({ cost }) => cost.toFixed(4) },
      { title: 'IN FLIGHT', right: true, cell: ({ inFlight }) => inFlight },
      { title: '', cell: result },
    ],
    candidates,
  )
}
