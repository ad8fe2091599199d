/** A front has a copy on its own machine, and one on another. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { canMakeMachines, inOwnNetwork } from '../../helpers/machines.ts'
import { until } from '../../helpers/until.ts'
import { Site } from './site.ts'

const code = await inOwnNetwork()
if (code !== undefined) process.exit(code)
if (!canMakeMachines()) {
  t.plan(0, 'needs network namespaces')
  process.exit(0)
}

const REQUESTS = 100

const site = await Site.open(t, [['f1', 'n1'], ['n2']])
const { fleet, host } = site

/** The words of the answer: the machine and the process of the copy. */
async function ask(path: string): Promise<string[]> {
  const response = await fetch(`http://${host}:8080${path}`, { method: 'POST' })
  return (await response.text()).split(' ')
}

/** The part of some requests, one after the other, that the own machine answers. */
async function ownShare(path: string): Promise<number> {
  let own = 0
  for (let i = 0; i < REQUESTS; i++) own += Number((await ask(path))[0] === host)
  return own / REQUESTS
}

fleet.write({
  'server.mjs': readFileSync(join(import.meta.dirname, 'fixtures/loopback.mjs'), 'utf8'),
})
const command = ['node', 'server.mjs', 'http']
site.configure({
  listeners: [{ http: `${host}:8080` }],
  backends: {
    web: { command, health: { path: '/health', intervalMs: 200, timeoutMs: '20s' } },
    bound: { command, sticky: { cookie: 'copy' } },
  },
  routes: [
    { path: '/bound', backend: 'bound' },
    { path: '/*', backend: 'web' },
  ],
})
await fleet.push()
await site.settled(4)

await t.test('the own machine gets most requests, and the other one a few', async (t) => {
  const holds = async (): Promise<boolean> => {
    const share = await ownShare('/')
    return share > 0.9 && share < 1
  }
  await t.resolves(until('the own machine is preferred', holds))
})

// These requests take 10 ms, so neither machine is measurably faster.
await t.test('sticky clients are spread over both machines', async (t) => {
  const isEven = async (): Promise<boolean> => Math.abs((await ownShare('/bound')) - 0.5) < 0.2
  await t.resolves(until('both machines get clients', isEven))
})

await t.test('a sick copy on the own machine gets no requests', async (t) => {
  let copy: string[] = []
  await until('the own copy answers', async () => {
    copy = await ask('/')
    return copy[0] === host
  })
  process.kill(Number(copy[1]), 'SIGUSR2')
  await t.resolves(until('all go to the other one', async () => (await ownShare('/')) === 0))
})
