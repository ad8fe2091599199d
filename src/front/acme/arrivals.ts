/**
 * Finds out when a domain begins to lead to the fronts, as after a move from another host. The pause after failed
 * orders grows to a day, and the authority limits failures, so the fronts ask the domain themselves.
 */
import { hash } from 'node:crypto'
import { Resolver } from 'node:dns/promises'
import { formatAddress } from '../../base/address.ts'
import { Client } from '../../base/undici.ts'
import { CHALLENGE_PATH, type Challenge } from './challenge.ts'
import type { DomainNote } from './domain-note.ts'

const PROBE_INTERVAL_MS = 15_000
const PROBE_TIMEOUT_MS = 5_000
const ADDRESSES_MAX = 16

export type Probe = Extract<Challenge, { type: 'http-01' }>

/** What every front answers for a domain whose first certificate has failed. */
export function probeOf(domain: string, { failed, issued }: DomainNote): Probe | undefined {
  if (failed === undefined || issued !== undefined) return undefined
  const token = `aries-${Math.round(failed.atMs)}`
  return { domain, type: 'http-01', token, answer: hash('sha256', token) }
}

export class Arrivals {
  readonly #leadsHere: (probe: Probe) => Promise<boolean>
  /** A domain arrives once in a process, so that DNS records that come and go cannot use up the authority's limits. */
  readonly #seen = new Map<string, 'elsewhere' | 'arrived'>()
  #turn = 0
  #nextMs = 0

  constructor(ask = leadsHere) {
    this.#leadsHere = ask
  }

  /** Asks one of the domains, if that is due. Resolves with its name if it has led elsewhere, and now leads here. */
  async next(probes: readonly Probe[], nowMs: number): Promise<string | undefined> {
    const open = probes.filter(({ domain }) => this.#seen.get(domain) !== 'arrived')
    if (open.length === 0 || nowMs < this.#nextMs) return undefined
    this.#nextMs = nowMs + PROBE_INTERVAL_MS
    const probe = open[this.#turn++ % open.length]!
    const isHere = await this.#leadsHere(probe)
    if (isHere && !this.#seen.has(probe.domain)) return undefined
    this.#seen.set(probe.domain, isHere ? 'arrived' : 'elsewhere')
    return isHere ? probe.domain : undefined
  }
}

/** The authority may choose any address. Like the authority, it ignores /etc/hosts. */
async function leadsHere(probe: Probe): Promise<boolean> {
  const resolver = new Resolver({ timeout: PROBE_TIMEOUT_MS, tries: 1 })
  const lookups = [resolver.resolve4(probe.domain), resolver.resolve6(probe.domain)]
  const addresses = (await Promise.all(lookups.map((each) => each.catch(() => [])))).flat()
  const answers = addresses.slice(0, ADDRESSES_MAX).map((address) => answersAt(address, probe))
  return answers.length > 0 && (await Promise.all(answers)).every(Boolean)
}

async function answersAt(address: string, { domain, token, answer }: Probe): Promise<boolean> {
  const client = new Client(`http://${formatAddress(address, 80)}`, {
    maxResponseSize: answer.length,
    connectTimeout: PROBE_TIMEOUT_MS,
  })
  try {
    const { body } = await client.request({
      method: 'GET',
      path: CHALLENGE_PATH + token,
      headers: { host: domain },
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    })
    return (await body.text()) === answer
  } catch {
    return false
  } finally {
    await client.destroy()
  }
}
