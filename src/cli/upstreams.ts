/** `aries upstreams`, `drain-upstream`, `undrain-upstream`. Each front has its own state of an upstream. */
import { setTimeout as sleep } from 'node:timers/promises'
import { age, count, harmless, milliseconds, table } from '../admin/text.ts'
import type { UpstreamInfo } from '../admin/upstream-info.ts'
import { byBackend } from '../admin/upstream-info.ts'
import { AriesError } from '../base/errors.ts'
import { commandIn } from '../config/command-line.ts'
import { upstreamsNamed } from '../config/upstream-names.ts'
import { changing, eachFront } from './admin/client.ts'
import type { ReadOptions } from './terminal/options.ts'
import { EXIT, print, printJson, remark } from './terminal/output.ts'

const POLL_MS = 1_000

export type DrainUpstreamOptions = ReadOptions & {
  /** Seconds that bound clients may stay. */
  readonly for: number
  readonly wait: boolean
}

interface UpstreamAtFront extends UpstreamInfo {
  readonly front: string
}

export async function upstreams(options: ReadOptions): Promise<void> {
  const infos = await listUpstreams(options)
  if (options.json) printJson(infos)
  else print(infos.length === 0 ? listText(infos) : `${listText(infos)}\n\n${backendsText(infos)}`)
}

/** `aries drain-upstream <url>`: resolves with the exit code when no request is in flight there. */
export async function drainUpstream(url: string, options: DrainUpstreamOptions): Promise<number> {
  const infos = await changing(options, async () => {
    const params = { url, boundMs: options.for * 1_000 }
    const reported = await changeAtFronts(options, 'drainUpstream', params)
    return options.wait ? untilIdle(url, options, reported) : reported
  })
  if (options.json) printJson(infos)
  else if (options.wait)
    print(`${url} is drained; \`aries undrain-upstream\` puts it back into use`)
  else print(leftText(infos))
  return EXIT.ok
}

export async function undrainUpstream(url: string, options: ReadOptions): Promise<void> {
  const infos = await changing(options, () => changeAtFronts(options, 'undrainUpstream', { url }))
  if (options.json) printJson(infos)
  else print(`${url} is in use again`)
}

async function changeAtFronts(
  options: ReadOptions,
  name: 'drainUpstream' | 'undrainUpstream',
  params: { readonly url: string; readonly boundMs?: number },
): Promise<readonly UpstreamAtFront[]> {
  const answers = await eachFront(options, (client) => client.call(name, params))
  for (const [front, { warning }] of answers)
    if (warning) remark(harmless(`warning: ${front}: ${warning}`))
  return answers.map(([front, info]) => ({ front, ...info }))
}

async function untilIdle(
  url: string,
  options: ReadOptions,
  drained: readonly UpstreamAtFront[],
): Promise<readonly UpstreamAtFront[]> {
  let infos = drained
  let reported = ''
  while (infos.some(({ inFlight }) => inFlight > 0)) {
    const line = leftText(infos)
    if (line !== reported) remark(line)
    reported = line
    await sleep(POLL_MS)
    const all = await listUpstreams(options)
    const names = upstreamsNamed(
      url,
      all.map((info) => info.url),
    )
    infos = all.filter((info) => names.includes(info.url))
    if (infos.some(({ state }) => state !== 'draining')) {
      throw new AriesError(
        'ARIES_E_UPSTREAM_UNKNOWN',
        `${url} is no longer draining: it was put back into use while this command waited`,
      )
    }
  }
  return infos
}

async function listUpstreams(options: ReadOptions): Promise<UpstreamAtFront[]> {
  const answers = await eachFront(options, (client) => client.call('upstreams'))
  return answers.flatMap(([front, infos]) => infos.map((info) => ({ front, ...info })))
}

function leftText(infos: readonly UpstreamAtFront[]): string {
  const inFlight = infos.reduce((sum, one) => sum + one.inFlight, 0)
  const leftMs = Math.max(0, ...infos.map((one) => one.leftMs ?? 0))
  const bound =
    leftMs > 0
      ? `clients with a sticky cookie may stay ${age(leftMs)}`
      : 'clients with a sticky cookie move to other upstreams'
  return `${infos[0]?.url ?? ''}: ${count(inFlight, 'request')} in flight, ${bound}`
}

function listText(infos: readonly UpstreamAtFront[]): string {
  return table(
    [
      { title: 'UPSTREAM', cell: ({ url }) => url },
      { title: 'FRONT', cell: ({ front }) => front },
      { title: 'STATE', cell: ({ state }) => state },
      { title: 'FOR', cell: ({ forMs }) => age(forMs) },
      { title: 'IN FLIGHT', cell: ({ inFlight }) => inFlight },
      { title: 'REQUESTS', cell: ({ requests }) => requests },
      { title: 'FAILED', cell: ({ failed }) => failed },
      { title: 'NOTE', cell: noteOf },
    ],
    infos,
  )
}

function backendsText(infos: readonly UpstreamAtFront[]): string {
  return table(
    [
      { title: 'BACKEND', cell: ({ name }) => name },
      { title: 'FRONT', cell: ({ front }) => front },
      { title: 'QUEUED', cell: ({ queued }) => queued },
      { title: 'SERVER', cell: ({ url }) => url },
      { title: 'STATE', cell: ({ state, role }) => (role ? `${state}, ${role}` : state) },
      { title: 'P99', cell: ({ p99Ms }) => (p99Ms === undefined ? '' : milliseconds(p99Ms)) },
    ],
    [...byBackend(infos).values()].flat(),
  )
}

function noteOf({ url, state, why, leftMs, servers = [], nameFault }: UpstreamInfo): string {
  const left = leftMs === undefined ? '' : `${age(leftMs)} left`
  const words = state === 'draining' ? [left, why ?? ''] : [why ?? '', left]
  const away = servers.filter((server) => server.state === 'out')
  const noun = commandIn(url) === undefined ? 'servers' : 'copies'
  if (away.length > 0 && away.length < servers.length) {
    const addresses = away.map(({ address }) => address).join(', ')
    words.push(`${away.length} of ${servers.length} ${noun} are out: ${addresses}`)
  } else if (servers.length > 1) words.push(`${servers.length} ${noun}`)
  if (nameFault !== undefined && servers.length > 0)
    words.push(`its host name does not resolve (${nameFault})`)
  return harmless(words.filter((each) => each !== '').join('; '))
}
