/** The search "reload": see docs/internals/searches.md. */
import { setTimeout as sleep } from 'node:timers/promises'
import { ask } from '../../helpers/ask.ts'
import { startFront, type TestFront } from '../../helpers/front.ts'
import { type NamedServer, namedServer } from '../../helpers/named-servers.ts'
import { dial } from '../../helpers/raw-socket.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import type { Finding, Outcome, Search } from '../search.ts'
import { shorter } from '../shrink.ts'
import { type Case, DRAINED, draw, edited, SICK, settingsOf } from './sites.ts'

const USERS = 4
const PAUSE_MS = 20
const EMPTY = { front: { shards: 2 }, routes: [{ path: '/*', respond: {} }] }
const UPGRADE = 'GET / HTTP/1.1\r\nHost: x\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n'

export const search: Search<Case> = {
  name: 'reload',
  lanes: 1,
  draw,
  smaller: (one) => Array.from(shorter(one.edits), (edits) => ({ ...one, edits })),
  async open({ checkout }) {
    const closers: (() => unknown)[] = []
    const t: Teardown = { teardown: (close) => void closers.unshift(close) }
    const servers = await Promise.all(
      Array.from({ length: DRAINED + 1 }, (_, i) => namedServer(t, String(i))),
    )
    servers[SICK]!.isUp = false
    const front = await startFront(t, EMPTY, { main: `${checkout}/src/cli/bin.js` })
    return {
      run: (one) => play(front, servers, one),
      async close() {
        for (const close of closers) await close()
      },
    }
  },
}

async function play(
  front: TestFront,
  servers: readonly NamedServer[],
  one: Case,
): Promise<Outcome> {
  const findings = new Map<string, Finding>()
  const counts = { edits: 0, requests: 0 }
  let { sites } = one
  const report = (kind: string, site: number, text = ''): void => {
    if (!findings.has(kind))
      findings.set(kind, { kind, text: `site ${site}, edit ${counts.edits}: ${text}` })
  }
  await front.renew(EMPTY)
  await front.renew(settingsOf(sites, servers))
  for (const { url } of await front.upstreams()) {
    if (Number(new URL(url).port) === servers[DRAINED]!.port)
      await front.post('/api/upstreams/drain', { url })
  }
  // Shards get their messages in order, so they have the drain after a reload.
  await front.reload(settingsOf(sites, servers))
  const users = sites.flatMap((_, site) =>
    Array.from({ length: USERS }, (__, i) => ({ site, name: `user${i}`, cookie: '', server: '' })),
  )
  const visit = async (user: (typeof users)[number], mayMove: boolean): Promise<void> => {
    const { site, name, cookie } = user
    counts.requests++
    const response = await ask(`http://127.0.0.1:${front.listeners[site]!.port}`, '/', {
      headers: { user: name, cookie },
    }).catch(() => undefined)
    if (response?.status !== 200) return report('a request fails', site, response?.text)
    const { text, headers } = response
    if (Number(text) >= SICK) report('a sick or drained server gets a client', site, text)
    else if (!mayMove && sites[site]!.kind !== 'queue' && text !== user.server)
      report('a client moves', site, `from ${user.server} to ${text}`)
    user.server = text
    user.cookie = /server=[^;]+/.exec(String(headers['set-cookie']))?.[0] ?? cookie
  }
  const openTunnel = async (site: number) => {
    const client = await dial({ teardown() {} }, front.listeners[site]!.port)
    client.write(UPGRADE)
    await client.has('101').catch(() => report('a request fails', site, 'no tunnel'))
    return client.socket
  }
  await Promise.all(users.map((user) => visit(user, true)))
  for (const edit of one.edits) {
    counts.edits++
    const isConcerned = (site: number): boolean => edit.act === 'replace' && edit.site === site
    const tunnels = await Promise.all(sites.map((_, site) => openTunnel(site)))
    const load = { isOn: true }
    const visits = users.map(async (user) => {
      while (load.isOn) {
        await visit(user, isConcerned(user.site))
        await sleep(PAUSE_MS)
      }
      await visit(user, isConcerned(user.site))
    })
    sites = sites.with(edit.site, edited(sites[edit.site]!, edit))
    await front.reload(settingsOf(sites, servers)).finally(() => (load.isOn = false))
    await Promise.all(visits)
    for (const [site, socket] of tunnels.entries()) {
      if (!socket.readable && !isConcerned(site)) report('a connection is cut', site)
      if (!socket.destroyed) socket.resetAndDestroy()
    }
    for (const { sockets } of servers)
      for (const socket of sockets) if (socket.readableEnded) socket.destroy()
  }
  return { findings: [...findings.values()], counts }
}
