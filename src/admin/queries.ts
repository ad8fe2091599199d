/** Checks the parameters of requests to the admin API. Each function throws `ARIES_E_BAD_REQUEST`. */

import { AriesError } from '../base/errors.ts'
import { type DeadlineOrder, FINISH_TIMEOUT_MS_MAX } from '../base/finish-time.ts'
import { formatWorkerId, isClassName, parseWorkerId, type WorkerId } from '../base/identity.ts'
import { LINES_LIMIT_MAX, type PrintedQuery } from '../wire/printed.ts'
import {
  COMPARE,
  CONTAINS_MAX,
  WORKER_ORDERS,
  WORKERS_LIMIT_MAX,
  type WorkerOrder,
  type WorkersQuery,
} from '../wire/rpc.ts'
import type { StateQuery, StoredQuery } from '../wire/stored.ts'

const WORKERS_LIMIT = 1_000
const LINES_LIMIT = 1_000
const COMMAND_LENGTH_MAX = 64
/** Maximum size of a state that is read for display. */
const STATE_BYTES_MAX = 67_108_864

export function limitIn(query: URLSearchParams, defaultLimit: number, max: number): number {
  const limit = Number(query.get('limit') ?? defaultLimit)
  if (Number.isInteger(limit) && limit >= 1 && limit <= max) return limit
  refuse(`limit must be a whole number from 1 to ${max}`)
}

export function workersQuery(query: URLSearchParams, defaultLimit = WORKERS_LIMIT): WorkersQuery {
  const after = query.get('after')
  const order = query.get('order') ?? (after === null ? 'load' : 'name')
  if (!Object.hasOwn(COMPARE, order) || (after !== null && order !== 'name')) {
    const orders = WORKER_ORDERS.join(', ')
    refuse(
      `the query parameter order must be one of ${orders}; the parameter \`after\` works only with order=name`,
    )
  }
  const contains = query.get('contains')
  if (contains !== null && contains.length > CONTAINS_MAX) {
    refuse(`the query parameter \`contains\` is limited to ${CONTAINS_MAX} characters`)
  }
  return {
    order: order as WorkerOrder,
    limit: limitIn(query, defaultLimit, WORKERS_LIMIT_MAX),
    ...(contains && { contains }),
    ...(after !== null && { after: parseWorkerId(after) }),
  }
}

/** A key may be longer than a search, and is found by its beginning. */
export function withShortSearch(query: URLSearchParams): URLSearchParams {
  const contains = (query.get('contains') ?? '').trim().slice(0, CONTAINS_MAX)
  query.set('contains', contains.isWellFormed() ? contains : contains.slice(0, -1))
  return query
}

export function storedQuery(query: URLSearchParams): StoredQuery {
  const name = classIn(query)
  const prefix = query.get('prefix')
  const after = query.get('after')
  return {
    limit: limitIn(query, WORKERS_LIMIT, WORKERS_LIMIT_MAX),
    ...(name !== undefined && { class: name }),
    ...(prefix !== null && { prefix }),
    ...(after !== null && { after: parseWorkerId(after) }),
  }
}

export function stateQuery(query: URLSearchParams): StateQuery {
  const [entry, after] = [query.get('entry'), query.get('after')]
  return {
    bytesMax: STATE_BYTES_MAX,
    ...(entry !== null && { entry }),
    ...(after !== null && { after }),
  }
}

/** `after`: the number of the last line of each node, as `LogLines.next` has them. */
export interface LogQuery extends PrintedQuery {
  readonly after?: ReadonlyMap<string, number>
}

export function logQuery(query: URLSearchParams): LogQuery {
  const name = classIn(query)
  const [worker, task, after] = [query.get('worker'), query.get('task'), query.get('after')]
  const command = query.get('command')
  if ([worker, name ?? null, task, command].filter((each) => each !== null).length > 1) {
    refuse('give one of worker, class, task and command as a query parameter, not several')
  }
  return {
    limit: limitIn(query, LINES_LIMIT, LINES_LIMIT_MAX),
    ...(worker !== null && { worker: formatWorkerId(parseWorkerId(worker)) }),
    ...(name !== undefined && { class: name }),
    ...(task !== null && { task }),
    ...(command !== null && { command }),
    ...(after !== null && { after: cursorOf(after) }),
  }
}

export function outputQuery(query: URLSearchParams): { from: number; follow: string } {
  const from = query.get('from') ?? '0'
  const follow = query.get('follow') ?? 'false'
  if (/^\d{1,15}$/.test(from) && /^(true|false|whole)$/.test(follow)) {
    return { from: Number(from), follow }
  }
  refuse(
    'the query parameter `from` must be a number of bytes, and `follow` must be true, false or whole',
  )
}

export function textOf(value: unknown, refusal: string): string {
  return typeof value === 'string' && value !== '' ? value : refuse(refusal)
}

export function deadlineOrder(body: Partial<Record<keyof DeadlineOrder, unknown>>): DeadlineOrder {
  const { command, leftMs, worker, isOver } = body
  if (typeof command !== 'string' || command === '' || command.length > COMMAND_LENGTH_MAX)
    refuse(`command must be a text of 1 to ${COMMAND_LENGTH_MAX} characters`)
  const refusal = `leftMs must be a whole number from 0 to ${FINISH_TIMEOUT_MS_MAX}`
  return {
    command,
    leftMs: wholeNumberOf(leftMs, refusal, FINISH_TIMEOUT_MS_MAX),
    ...(worker !== undefined && { worker: formatWorkerId(workerOf(worker)) }),
    ...(isOver === true && { isOver }),
  }
}

function workerOf(value: unknown): WorkerId {
  try {
    return parseWorkerId(value as string)
  } catch {
    return refuse('worker must be a class and a key: {"worker":"chat/anna"}')
  }
}

export function wholeNumberOf(
  value: unknown,
  refusal: string,
  max = Number.MAX_SAFE_INTEGER,
): number {
  const number = Number.isSafeInteger(value) ? (value as number) : -1
  return number >= 0 && number <= max ? number : refuse(refusal)
}

function cursorOf(text: string): ReadonlyMap<string, number> {
  const entries = [...new URLSearchParams(text)].map(([node, n]) => [node, Number(n)] as const)
  if (entries.every(([, n]) => Number.isSafeInteger(n) && n >= 0)) return new Map(entries)
  refuse('the query parameter `after` must be the field `next` of an earlier response')
}

function classIn(query: URLSearchParams): string | undefined {
  const name = query.get('class') ?? undefined
  if (name === undefined || isClassName(name)) return name
  refuse(`"${name.slice(0, 80)}" is not the name of a class`)
}

export function refuse(message: string): never {
  throw new AriesError('ARIES_E_BAD_REQUEST', message)
}
