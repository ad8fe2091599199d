/** The sections of the page about workers. */
import { hash } from 'node:crypto'
import { stripVTControlCharacters } from 'node:util'
import { formatWorkerId, KEY_BYTES_MAX, type WorkerId } from '../base/identity.ts'
import { COMPARE, CONTAINS_MAX, type WorkerOrder } from '../wire/rpc.ts'
import type { ClusterMember } from './api.ts'
import { card, type Html, html, long, right, table } from './html.ts'
import type { PageData } from './page-data.ts'
import { stateText } from './state-text.ts'
import { age, bytes, count, explainText, harmless, percent, rateText, workerNotes } from './text.ts'

const WORKERS_IN_BOX = 8

const ORDERS: readonly (readonly [title: string, order?: WorkerOrder])[] = [
  ['worker', 'name'],
  ['node'],
  ['CPU', 'cpu'],
  ['state', 'state'],
  ['requests/s', 'requests'],
  ['I/O', 'io'],
  ['waiting', 'queue'],
  ['sessions', 'sessions'],
  ['here for', 'age'],
  ['notes'],
]

/** The output of `aries explain` and `aries state`. */
export function chosenWorker({ worker, state }: PageData): Html | undefined {
  if (worker === undefined) return undefined
  const texts = [
    typeof worker === 'string' ? worker : stripVTControlCharacters(explainText(worker)),
    ...(state === undefined ? [] : [typeof state === 'string' ? state : stateText(state)]),
  ]
  return html`<section class="card" id="worker"><h2>${typeof worker === 'string' ? 'Worker' : nameOf(worker)} <small><a href="./">close</a></small></h2>
${texts.map((text) => html`<pre>${text}</pre>`)}</section>`
}

/** The first workers of the table that are on the node, by name, so that they stay in their places. */
export function workerChips(member: ClusterMember, { workers }: PageData): Html | undefined {
  if (workers === undefined || member.role !== 'node') return undefined
  const shown = workers.filter(({ node }) => node === member.id).slice(0, WORKERS_IN_BOX)
  const chips = shown
    .sort(COMPARE.name)
    .map(
      (worker) =>
        html`<a class="chip" id="chip-${idOf(worker)}" href="${linkTo(worker)}" style="--heat:${Math.min(1, worker.cpuShare).toFixed(2)}">${nameOf(worker)}</a>`,
    )
  const others = member.workers - shown.length
  const more = shown.length === 0 ? count(others, 'worker') : others > 0 ? `and ${others} more` : ''
  return html`<p class="chips" id="chips-${member.id}">${chips}<small>${more}</small></p>`
}

export function workerTable({ workers, query, cluster, statuses }: PageData): Html | undefined {
  if (workers === undefined) return undefined
  const { contains = '', order, limit } = query
  const titles = ORDERS.map(([title, its]) => {
    if (its === undefined || its === order) return title
    const link = new URLSearchParams({ order: its, ...(contains && { contains }) })
    return html`<a href="?${link.toString()}#workers">${title}</a>`
  })
  // Loads change every second, and a row must not move away from under the pointer.
  const rows = (order === 'load' ? workers.toSorted(COMPARE.name) : workers).map((worker) => ({
    id: `row-${idOf(worker)}`,
    cells: [
      long(html`<a href="${linkTo(worker)}">${nameOf(worker)}</a>`),
      worker.node,
      right(percent(worker.cpuShare)),
      right(bytes(worker.stateBytes)),
      right(rateText(worker.requestsPerSecond)),
      right(`${bytes(worker.ioBytesPerSecond)}/s`),
      right(String(worker.queued)),
      right(String(worker.sessions)),
      right(age(worker.ageMs)),
      long(workerNotes(worker).join('; ')),
    ],
  }))
  const answering = cluster.members.filter(({ id }) => statuses.some((each) => each.id === id))
  const reported = answering.reduce((sum, member) => sum + member.workers, 0)
  const lacksNodes = cluster.members.some(
    (each) => each.role === 'node' && each.state !== 'left' && !answering.includes(each),
  )
  const isCut = workers.length === limit
  const total = isCut || contains ? Math.max(reported, workers.length) : workers.length
  const which = `${order === 'load' ? 'busiest' : 'first'} ${limit}`
  const summary = [
    `${total} open${lacksNodes ? ' on the nodes that answer' : ''}`,
    ...(contains
      ? [isCut ? `the ${which} that match` : `${workers.length} found`]
      : isCut
        ? [`the ${which} are shown`]
        : []),
    ...(contains.length >= CONTAINS_MAX - 1
      ? [`only the first ${CONTAINS_MAX} characters of a search count`]
      : []),
  ]
  const none = contains
    ? 'No open worker has this text in its class or key. A worker opens at its first request.'
    : 'No worker is open.'
  const content = html`<form action="#workers"><input type="search" id="search" name="contains" maxlength="${2 * KEY_BYTES_MAX}" placeholder="find workers" aria-label="find workers" value="${contains}"></form>
${
  table(
    titles,
    rows,
    ORDERS.map(([title]) => title),
  ) ?? html`<p>${none}</p>`
}`
  return card('Workers', content, summary.join('; '))
}

/** As its users write it. `bdi` keeps a key from turning the text around it. */
function nameOf(worker: WorkerId): Html {
  return html`<bdi>${worker.class}/${harmless(worker.key)}</bdi>`
}

function idOf(worker: WorkerId): string {
  return hash('sha256', formatWorkerId(worker)).slice(0, 16)
}

function linkTo(worker: WorkerId): string {
  return `?${new URLSearchParams({ worker: formatWorkerId(worker) }).toString()}`
}
