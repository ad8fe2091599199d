/** Plays each case through all proxies at the same time. */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { createSecureContext } from 'node:tls'
import { until } from '../../helpers/until.ts'
import type { Finding, Outcome, Rig, Search, Setting } from '../search.ts'
import { type Case, draw, smaller } from './cases.ts'
import type { Facts } from './choices.ts'
import { Client } from './client.ts'
import { compare, factsOf } from './compare.ts'
import { Play } from './play.ts'
import { isReady, lacking, PROXIES, ROUTES, type Site, start, writeFiles } from './proxies.ts'
import { Origin } from './server.ts'

const LANES = 16
/**
 * A play ends when nothing has happened for so long. A difference counts if it is there with each of these limits: then
 * neither a slow machine nor a race in a peer has made it. Two are enough for a kind that has counted before.
 */
const PATIENCES_MS = [3_000, 3_000, 6_000, 15_000]

type Stage = Site & { readonly origin: Origin }

export const search: Search<Case> = { name: 'beside', lanes: LANES, draw, smaller, open }

async function open({ checkout, signal }: Setting): Promise<Rig<Case>> {
  if (lacking()) throw new Error(`programs are missing: ${lacking()}`)
  const folder = mkdtempSync(`${tmpdir()}/aries-beside-`)
  writeFiles(folder)
  const stages = await openStages(readFileSync(`${folder}/own.pem`))
  const children = PROXIES.map((proxy) => start(proxy, stages, folder, checkout))
  const exits = children.map((child) => once(child, 'close'))
  let log = ''
  for (const child of children) child.stderr!.on('data', (text) => (log += text))
  const hasEnded = (): boolean =>
    children.some((child) => child.exitCode !== null || child.signalCode)
  const close = async (): Promise<void> => {
    for (const child of children) child.kill('SIGKILL')
    await Promise.allSettled(exits)
    for (const { origin } of stages) origin.close()
    rmSync(folder, { recursive: true })
  }
  try {
    for (const proxy of PROXIES) await until(`${proxy} serves`, () => hasEnded() || isReady(proxy))
    if (hasEnded()) throw new Error(`a proxy did not start: ${log}`)
  } catch (error) {
    await close()
    throw error
  }

  const free = Array.from({ length: LANES }, (_, lane) => lane)
  const known = new Set<string>()
  let lastTaken: Promise<number[]> = Promise.resolve([])
  const run = async (one: Case, isAlone = false): Promise<Outcome> => {
    lastTaken = lastTaken.then(async () => {
      while (free.length < (isAlone ? LANES : 1)) await sleep(20)
      return free.splice(0, isAlone ? LANES : 1)
    })
    const lanes = await lastTaken
    const own = stages.filter((stage) => stage.lane === lanes[0] && stage.name === one.route)
    const counts: Record<string, number> = { [`cases on the route ${one.route}`]: 1 }
    const count = (what: string): number => (counts[what] = (counts[what] ?? 0) + 1)
    const logged = log.length
    const hasCrashed = (): boolean => log.includes('shard ended', logged)
    let findings: Finding[] = []
    for (const [round, patienceMs] of PATIENCES_MS.entries()) {
      const peers = await Promise.all(own.map((at) => perform(one, at, folder, patienceMs, signal)))
      const now = peers
        .splice(-2)
        .flatMap((facts, i) =>
          compare(one, peers, facts, round === 0 && i === 0 ? count : () => {}).map(
            ({ kind, text }) => ({ kind, text: `${PROXIES[2 + i]}, ${text}` }),
          ),
        )
      const before = findings.map(({ kind }) => kind)
      findings = now.filter(({ kind }) => round === 0 || before.includes(kind))
      if (round > 0 && findings.length === 0) count(`did not repeat: ${before[0]}`)
      // No scheduling excuses wrong content.
      if (hasCrashed() || findings.some(({ kind }) => kind.endsWith('other bytes'))) break
      if (findings.every(({ kind }) => round > 0 && known.has(kind))) break
    }
    const text = log.slice(logged, logged + 2_000)
    const isCrash = hasCrashed()
    for (const proxy of isCrash ? PROXIES : []) await until('a new shard', () => isReady(proxy))
    free.push(...lanes)
    if (hasEnded()) throw new Error(`a proxy ended during ${JSON.stringify(one)}: ${log}`)
    if (isCrash && isAlone) return { findings: [{ kind: 'a shard crashed', text }] }
    if (isCrash) {
      // Any case of that moment may be the cause.
      const alone = await run(one, true)
      const lead = { kind: 'a shard crashed while this case and others ran', text }
      return { ...alone, findings: [...alone.findings, lead] }
    }
    for (const { kind } of findings) known.add(kind)
    return { findings, counts }
  }
  return { run, close }
}

async function openStages(pem: Buffer): Promise<Stage[]> {
  const context = createSecureContext({ cert: pem, key: pem })
  const stages: Stage[] = []
  for (const name of Object.keys(ROUTES) as Site['name'][]) {
    for (const proxy of PROXIES) {
      if (!proxy.startsWith('aries') && !(proxy in ROUTES[name])) continue
      for (let lane = 0; lane < LANES; lane++) {
        const origin = new Origin(name, context)
        const ports = [await origin.listen(), ...(name === 'pair' ? [await origin.listen()] : [])]
        stages.push({ proxy, lane, name, ports, origin })
      }
    }
  }
  return stages
}

async function perform(
  one: Case,
  stage: Stage,
  folder: string,
  patienceMs: number,
  signal: AbortSignal,
): Promise<Facts[]> {
  const play = new Play(one)
  const { origin } = stage
  origin.play = play
  const isRaw = 'tcp' in ROUTES[one.route]
  const visit = async (client: number): Promise<void> => {
    const scenes = play.scenes.filter((scene) => scene.client === client)
    await new Client(play, stage, folder).run(scenes)
    await play.until(() => play.serving === 0 && (!isRaw || scenes[0]!.attempts > 0))
  }
  const visits = async (): Promise<void> => {
    const clients = Array.from({ length: one.clients ?? 1 }, (_, client) => client)
    if (one.together && !isRaw) await Promise.all(clients.map(visit))
    else for (const client of clients) if (!play.isOver) await visit(client)
    await play.until(() => one.route !== 'checked' || origin.check)
  }
  await Promise.race([visits(), play.stall(patienceMs, signal)])
  play.isOver = true
  const facts = play.scenes.map((scene) => ({ ...factsOf(scene), 'health check': origin.check }))
  for (const socket of play.open) socket.destroy()
  origin.play = undefined
  return facts
}
