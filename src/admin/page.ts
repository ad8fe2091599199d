/** The cluster as a web page, the most urgent things first. It is read-only, so that read access to the admin port is enough for it. */
import { COPY_COLUMNS, type CopyRow, copyRows } from './copy-rows.ts'
import { card, columnTable, type Html, html, long, prose, right, table } from './html.ts'
import { type PageData, SCHEDULES_KEPT_MS, trafficOf } from './page-data.ts'
import { documentOf } from './page-document.ts'
import { certificateTable, listenerTable } from './page-listeners.ts'
import {
  addressTable,
  hostTable,
  latencyTargetTable,
  memberBoxes,
  targetTable,
} from './page-machines.ts'
import { figuresOf, requestChart, sumOf, TRAFFIC_TITLES, trafficCells } from './page-traffic.ts'
import { type Verdict, verdictOf } from './page-verdict.ts'
import { chosenWorker, workerTable } from './page-workers.ts'
import { absentFrom } from './partial.ts'
import { type HistoryRow, historyColumns, kindText } from './release-rows.ts'
import { RUN_COLUMNS, runRows, SCHEDULE_COLUMNS } from './schedule-text.ts'
import { age, ageSince, type Column, count, notesOf, stateOf, survivalText } from './text.ts'
import { OTHERS, UNROUTED } from './traffic-info.ts'

const CHANGES_SHOWN_MAX = 5

const SECTIONS: readonly ((data: PageData, verdict: Verdict) => Html | undefined)[] = [
  answers,
  warnings,
  chosenWorker,
  routeTable,
  processTable,
  scheduleTable,
  changeTable,
  memberBoxes,
  targetTable,
  workerTable,
  addressTable,
  latencyTargetTable,
  hostTable,
  listenerTable,
  certificateTable,
]

export function renderPage(data: PageData): string {
  const { cluster, self } = data
  const verdict = verdictOf(data)
  const content = html`<header>
<h1>${cluster.cluster}</h1>
<small>epoch ${cluster.mapEpoch}, as ${self} sees it</small>
<label><input type="checkbox" id="live" checked> live</label>
</header>
<main>${SECTIONS.flatMap((section) => section(data, verdict) ?? [])}</main>`
  return documentOf({ title: `${verdict.headline} · ${cluster.cluster}`, content, member: self })
}

function answers(data: PageData, { tone, headline, detail }: Verdict): Html {
  const all = sumOf(data.fronts.map(({ traffic }) => traffic.all))
  const figures = figuresOf(all).map(
    (figure, i) => html`<p><b>${figure}</b> <small>${TRAFFIC_TITLES[i]}</small></p>`,
  )
  return html`<div class="answers" id="answers">
<section class="card ${tone}" id="site"><h2>${headline}</h2><p>${detail}</p>
${all && html`<div class="figures">${figures}${requestChart(all)}</div>`}</section>
<section class="card" id="release">${release(data)}</section>
</div>`
}

function release({ history, statuses }: PageData): Html {
  const current = history?.find(({ isCurrent }) => isCurrent)
  const running = history?.find(({ outcome }) => outcome === 'running')
  const others = Map.groupBy(
    statuses.filter((each) => each.release && each.release !== current?.release),
    (each) => each.release,
  )
  const lines = [
    ...(running ? [`A ${changeText(running)} is running: ${running.release}.`] : []),
    ...Array.from(
      others,
      ([name, members]) => `${name} is on ${members.map(({ id }) => id).join(', ')}.`,
    ),
  ].map((line) => html`<p><span class="warm">${line}</span></p>`)
  if (current === undefined) {
    const versions = [...new Set(statuses.map(({ version }) => version))].join(' and ')
    return html`<small>Release</small><h2>Not pushed</h2>
<p>Aries ${versions} serves the files on the machines.</p>${lines}`
  }
  return html`<small>Release</small><h2><code>${current.release}</code></h2>
<p>${current.commit && `commit ${current.commit}, `}${changeText(current)}, ${ageSince(current.atMs)} ago</p>${lines}`
}

function changeText(row: HistoryRow): string {
  return `${kindText(row)} by ${row.by}`
}

function warnings({ cluster, statuses }: PageData): Html {
  const absent = new Set(absentFrom(cluster.members, statuses))
  const lost = cluster.members.flatMap((member) => {
    const { id, state, joined, loadAgeMs } = member
    if (state === 'left' && !joined) return `${id} has stopped`
    const heard = loadAgeMs === null ? '' : `, last heard of ${age(loadAgeMs)} ago`
    return absent.has(id) ? `${id} does not answer: ${stateOf(member)}${heard}` : []
  })
  // Members often have the same warning.
  const notes = [...new Set(notesOf(cluster, statuses))].map((note) => {
    const id = statuses.find((each) => note.startsWith(`${each.id}: `))?.id
    return { id, words: id ? note.slice(id.length) : note }
  })
  const merged = Array.from(
    Map.groupBy(notes, ({ words }) => words),
    ([words, same]) => same.map(({ id }) => id).join(', ') + words,
  )
  const all = [...lost, ...merged]
  const survival = survivalText(statuses)
  const last = survival && html`<p><small>${survival}</small></p>`
  if (all.length === 0)
    return html`<section class="card" id="warnings"><b>Nothing needs attention.</b> <small>No member has a warning.</small>${last}</section>`
  return html`<section class="card warm" id="warnings"><h2>Needs attention <small>${count(all.length, 'warning')}</small></h2>
<ul>${all.map((note) => html`<li>${prose(note)}</li>`)}</ul>${last}</section>`
}

function routeTable({ routes, fronts }: PageData, { troubles }: Verdict): Html | undefined {
  const inFlight = (row: string): number =>
    fronts.reduce((sum, { status }) => sum + (status.traffic?.[row]?.inFlight ?? 0), 0)
  const rest = [
    { row: OTHERS, goesTo: 'routes beyond the limit of the metrics' },
    { row: UNROUTED, goesTo: 'status 404 or 405' },
  ].map((each) => ({ ...each, takes: each.row, traffic: trafficOf(fronts, 'routes', each.row) }))
  const down = new Set(Array.from(troubles.keys(), ({ row }) => row))
  const rows = [...routes, ...rest.filter(({ traffic }) => traffic)].map(
    ({ row, takes, goesTo, traffic }) => ({
      isWrong: down.has(row),
      // Without a front, 0 would be a guess.
      cells: [
        long(takes),
        long(goesTo),
        ...(fronts.length > 0 ? [...trafficCells(traffic), right(String(inFlight(row)))] : []),
      ],
    }),
  )
  const titles = [
    'route',
    'goes to',
    ...(fronts.length > 0 ? [...TRAFFIC_TITLES, 'in flight'] : []),
  ]
  return card('Routes', table(titles, rows), 'now, with charts of up to 15 minutes')
}

function processTable({ statuses }: PageData): Html | undefined {
  const rows = copyRows(statuses, false)
  const release: Column<CopyRow> = { title: 'release', cell: (row) => row.release ?? '-' }
  const columns = rows.some((row) => row.release)
    ? COPY_COLUMNS.toSpliced(3, 0, release)
    : COPY_COLUMNS
  const isWrong = ({ state, lastEnd }: CopyRow): boolean =>
    state === 'silent' || (state !== 'ready' && lastEnd !== undefined)
  const tables = [columnTable(columns, rows, isWrong), columnTable(RUN_COLUMNS, runRows(statuses))]
  return card('Processes', tables.some(Boolean) ? html`${tables[0]}${tables[1]}` : undefined)
}

function scheduleTable({ schedules }: PageData): Html | undefined {
  if (typeof schedules === 'string')
    return card('Schedules', html`<p>Not known: ${prose(schedules)}.</p>`)
  type Schedule = (typeof schedules)[number]
  const lastOf = (each: Schedule) => ('runs' in each ? each.runs[0] : undefined)
  const last: Column<Schedule> = {
    title: 'last run',
    widthMax: 100,
    cell: (each) => {
      const run = lastOf(each)
      if (run === undefined) return '-'
      return `${run.outcome} on ${run.node}, started ${ageSince(run.startedMs)} ago${run.why ? `: ${run.why}` : ''}`
    },
  }
  const columns = SCHEDULE_COLUMNS.toSpliced(-1, 0, last).filter(({ cell }) =>
    schedules.some((each, i) => !['', '-'].includes(String(cell(each, i)))),
  )
  const isWrong = (each: Schedule): boolean =>
    'runs' in each ? ['failed', 'lost'].includes(lastOf(each)?.outcome ?? '') : each.attempts > 0
  return card(
    'Schedules',
    columnTable(columns, schedules, isWrong),
    `read every ${age(SCHEDULES_KEPT_MS)}`,
  )
}

function changeTable({ history = [] }: PageData): Html | undefined {
  const rows = history.slice(0, CHANGES_SHOWN_MAX)
  const isWrong = (row: HistoryRow): boolean =>
    row === rows[0] && !row.isCurrent && row.outcome !== 'running'
  return card('Last changes', columnTable(historyColumns(rows), rows, isWrong))
}
