/** The sections of the page about listeners and their certificates. */
import { dateOf, expiresSoon } from '../base/certificate.ts'
import type { FrontInfo } from './api.ts'
import { card, type Html, long, right, table } from './html.ts'
import { age } from './text.ts'

/** Fronts of one cluster have the same listeners, so their connections are added up. */
export function listenerTable({ fronts }: { fronts: readonly FrontInfo[] }): Html | undefined {
  const all = fronts.flatMap(({ listeners }) => listeners)
  const groups = Map.groupBy(all, ({ protocol, address }) => `${protocol} ${address}`)
  const rows = Array.from(groups.values(), (same) => {
    const { address, name, protocol, tls } = same[0]!
    const cells = [
      long(name === undefined ? address : `${address} ${name}`),
      `${protocol.toUpperCase()}${tls ? ' with TLS' : ''}`,
      right(String(same.reduce((sum, { connections }) => sum + connections, 0))),
    ]
    return { cells }
  })
  return card('Listeners', table(['address', 'protocol', 'connections'], rows))
}

/** A certificate that one front has not renewed yet gets a row of its own. */
export function certificateTable({ fronts }: { fronts: readonly FrontInfo[] }): Html | undefined {
  const all = fronts
    .flatMap(({ status, certificates }) =>
      certificates.firstToExpire.map((each) => ({ ...each, front: status.id })),
    )
    .toSorted((a, b) => a.untilMs - b.untilMs)
  if (all.length === 0) return undefined
  const nowMs = Date.now()
  const groups = Map.groupBy(all, ({ subject, file, untilMs }) => `${untilMs} ${file} ${subject}`)
  const rows = Array.from(groups.values(), (same) => {
    const first = same[0]!
    const left = first.untilMs > nowMs ? `in ${age(first.untilMs - nowMs)}` : 'expired'
    const cells = [
      long(first.subject),
      dateOf(first.untilMs),
      left,
      long(first.file),
      same.map(({ front }) => front).join(', '),
    ]
    return { cells, isWrong: expiresSoon(first, nowMs) }
  })
  const total = Math.max(...fronts.map(({ certificates }) => certificates.total))
  const part = total > rows.length ? `the first of ${total} to expire` : ''
  const titles = ['subject', 'valid until', 'expires', 'from', 'fronts']
  return card('Certificates', table(titles, rows), part)
}
