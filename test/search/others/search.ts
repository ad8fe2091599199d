/** "Nobody gets what is another's": see docs/internals/searches.md. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Outcome, Search, Setting } from '../search.ts'
import { shorter } from '../shrink.ts'
import { Aries } from './aries.ts'
import { type Case, draw, plainer, type Request, type Step, USERS } from './case.ts'
import { Clients } from './clients.ts'
import { Judge } from './judge.ts'
import { Servers } from './servers.ts'

const IN_FLIGHT_MAX = 24
const CROWD_ROUNDS = 50
/** A case shows nothing if it has so many rightful requests and serves less than half of them. */
const RIGHTFUL_MIN = 50

/** The requests that each finding of a case names. Shrinking tries them first. */
const suspects = new WeakMap<Case, Request[][]>()

export const search: Search<Case> = {
  name: 'others',
  lanes: 1,
  draw,
  open: async (setting) => ({ run: (one) => run(one, setting), close: async () => {} }),
  *smaller(one) {
    const only = (keeps: (request: Request) => boolean): Step[] =>
      one.steps.filter((step) => !('client' in step) || keeps(step))
    const lists = (suspects.get(one) ?? []).flatMap((named) => [
      only((request) => named.includes(request)),
      only((request) => named.some(({ client }) => client === request.client)),
      only((request) => named.some(({ route }) => route === request.route)),
    ])
    for (const steps of [...lists, ...shorter(one.steps)]) {
      if (steps.length === one.steps.length) continue
      const used = steps.flatMap((step) => ('client' in step ? [step.route] : []))
      yield { ...one, steps, routes: Object.fromEntries(used.map((i) => [i, one.routes[i]!])) }
    }
    if (one.steps.length < 20) yield* plainer(one)
  },
}

async function run(one: Case, { checkout, signal }: Setting): Promise<Outcome> {
  const judge = new Judge(one)
  const servers = new Servers(judge)
  const aries = new Aries(one, servers.urls)
  try {
    await servers.start(one.front.tcpHeader !== undefined)
    await aries.start(checkout, judge.rules)
    await play(one, judge, aries, signal)
    const crash = aries.crash()
    if (crash !== undefined) judge.report('a member crashes', crash)
  } finally {
    servers.close()
    await aries.stop()
  }
  const { rightful = 0, served = 0 } = judge.counts
  if (rightful >= RIGHTFUL_MIN && served < rightful / 2) {
    judge.report('too few get through', `${served} of ${rightful} rightful requests were served`)
  }
  const findings = [...judge.findings.values()]
  suspects.set(
    one,
    findings.map(({ requests }) => requests).filter(({ length }) => length > 0),
  )
  return { findings: findings.map(({ kind, text }) => ({ kind, text })), counts: judge.counts }
}

async function play(one: Case, judge: Judge, aries: Aries, signal: AbortSignal): Promise<void> {
  const clients = new Clients(judge, one, aries.ports)
  const running = new Set<Promise<unknown>>()
  const past: Request[] = []
  // Without trust, the front cannot tell the clients of a proxy apart, and the proxy must not share their logins.
  const losesTrust = one.steps.some((step) => 'reload' in step && 'trustsProxy' in step.reload)
  const begin = async (request: Request): Promise<void> => {
    if (losesTrust && request.client.via === 'proxy' && request.credentials === 'windows') return
    const sending = clients.send(request).finally(() => running.delete(sending))
    if (running.add(sending).size >= IN_FLIGHT_MAX) await Promise.race(running)
  }
  for (const step of one.steps) {
    if (signal.aborted) break
    if ('client' in step) {
      past.push(step)
      await begin(step)
    } else if ('crowd' in step) {
      const member = (_: unknown, i: number): Promise<void> => {
        const client = { user: i % USERS.length, listener: 'tcp' } as const
        return clients.send({ client, route: 0 }, CROWD_ROUNDS)
      }
      await Promise.all(Array.from({ length: step.crowd }, member))
    } else if ('reload' in step) {
      const locks = { ...judge.rules.locks, ...step.reload.locks }
      judge.history.push({ ...judge.rules, ...step.reload, locks })
      const done = aries.reload(judge.rules).then(() => true)
      // The last requests are repeated meanwhile, so that some meet the moment of the change.
      for (const request of past.slice(-100)) {
        if (await Promise.race([done, sleep(5)])) break
        await begin(request)
      }
      await done
    } else {
      await Promise.all(running)
      if (step.event === 'brief credentials expire') await clients.outliveBriefCredentials()
      else {
        judge.history.push({ ...judge.rules, secrets: judge.rules.secrets + 1 })
        await aries.reload(judge.rules)
        await aries.letKeysGrowOld()
      }
    }
    if (!('client' in step) && aries.crash() !== undefined) break
    judge.settled = judge.history.length - 1
  }
  await Promise.all(running)
  clients.close()
}
