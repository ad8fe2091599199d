/** The sections of the page about listeners and their certificates. */
import { dateOf, expiresSoon } from '../base/certificate.ts'
import type { FrontInfo } from './api.ts'
import { type Html, html, right, table } from './html.ts'
import { age } from './text.ts'

/** Fronts of one cluster have the same listeners, so their connections are added up. */
export function listenerTable({ fronts }: { fronts: readonly FrontInfo[] }): Html | undefined {
  const all = fronts.flatMap(({ listeners }) => listeners)
  const groups = Map.groupBy(all, ({ protocol, address }) => `${protocol} ${address}`)
  const rows = Array.from(groups.values(), (same) => {
    const { address, name, protocol, tls } = same[0]!
    return [
      name === undefined ? address : html`${address} <small>${name}</small>`,
      `${protocol.toUpperCase()}${tls ? ' with TLS' : ''}`,
      right(String(same.reduce((sum, { connections }) => sum + connections, 0))),
    ]
  })
  if (rows.length === 0) return undefined
  return html`<h2>Listeners</h2>${table(['address', 'protocol', 'connections'], rows)}`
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
    return [
      first.subject,
      dateOf(first.untilMs),
      expiresSoon(first, nowMs) ? html`<span class="out">${left}</span>` : left,
      first.file,
      same.map(({ front }) => front).join(', '),
    ]
  })
  const total = Math.max(...fronts.map(({ certificates }) => certificates.total))
  const part = total > rows.length ? html` <small>the first of ${total} to expire</small>` : ''
  const titles = ['subject', 'valid until', 'expires', 'from', 'fronts']
  return html`<h2>Certificates${part}</h2>${table(titles, rows)}`
}
