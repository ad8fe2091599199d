import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import { until } from '../../helpers/until.ts'
import { type Deploying, tally } from './deploying.ts'

/** For `classes:` of the configuration. */
export const ALONE = { alone: { isolation: 'process', sleepAfterMs: 600_000 } }

/** Says which process has loaded it, answers with its code, and ends its thread when it is asked to. */
const task = (code: string): string => `import { writeFileSync } from 'node:fs'
writeFileSync(import.meta.dirname + '/loaded', String(process.pid))
export default (request) =>
  request.method === 'DELETE' ? process.exit() : Response.json({ code: '${code}' })
`
const broken = (code: string): string =>
  tally(code).replace('fetch', "start() { throw new Error('cannot start') }\n  fetch")
const migrating = (code: string): string =>
  tally(code).replace('fetch', 'static version = 2\n  static migrate() {}\n  fetch')

interface Answer {
  readonly code: string
  readonly value?: number
}

/** What starts by itself runs the code that was accepted last. */
export async function startsAccepted(t: Test, deploying: Deploying): Promise<void> {
  const { cluster } = deploying
  const ask = async (path: string, method = 'GET'): Promise<Answer | undefined> => {
    const response = await fetch(cluster.url + path, { method })
    return response.ok ? ((await response.json()) as Answer) : undefined
  }
  /** Asks until an answer comes: what has just crashed is not started anew at once. */
  const answer = async (path: string): Promise<Answer> => {
    let last: Answer | undefined
    await until(`${path} answers`, async () => {
      last = await ask(path)
      return last !== undefined
    })
    return last!
  }
  /** The processes of the nodes, when each has a pool and a host, and none is ending. */
  const processes = async (gone: readonly number[] = []): Promise<number[]> => {
    let pids: number[] = []
    await until('every node has its processes', async () => {
      const statuses = await cluster.get('/api/status')
      const nodes = statuses.filter(({ role }) => role === 'node').map((each) => each.processes)
      pids = nodes.flat().map(({ pid }) => pid)
      const isWhole = nodes.every((each) => {
        const [roles, generations] = [each.map(({ role }) => role), each.map((p) => p.generation)]
        const isUp = each.every(({ port }) => port !== 0) && new Set(generations).size === 1
        return isUp && new Set(roles).size === 2
      })
      return isWhole && !pids.some((pid) => gone.includes(pid))
    })
    return pids
  }
  /** None is left that has read a module before. */
  const killAll = async (): Promise<void> => {
    const before = await processes()
    for (const pid of before) process.kill(pid, 'SIGKILL')
    await processes(before)
  }
  const write = (code: string, worker = tally): void => {
    deploying.write('tally.js', worker(code))
    deploying.write('alone.js', worker(code))
    deploying.write('greet.js', task(code))
  }

  write('accepted')
  t.equal((await deploying.deploy()).code, 0)
  t.same(await answer('/tally/a'), { value: 1, code: 'accepted' })
  t.same(await answer('/alone/a'), { value: 1, code: 'accepted' })

  // The first node has a worker that cannot start, so no node accepts the code.
  await cluster.post('/api/workers/tally/a/move', { to: 'n1' })
  write('refused', broken)
  t.match(await deploying.deploy(), { code: 1, reports: [{ failure: /cannot start/ }] })
  await t.test('a task thread uses the accepted code', async (t) => {
    await ask('/greet', 'DELETE')
    await ask('/greet', 'DELETE')
    t.same(await answer('/greet'), { code: 'accepted' })
  })
  await killAll()
  const pids = await processes()
  const loaded = (): number => Number(readFileSync(join(deploying.folder, 'loaded')))
  await until('a pool loads its tasks before anyone asks', () => pids.includes(loaded()))
  t.same(await answer('/tally/a'), { value: 2, code: 'accepted' })
  t.same(await answer('/alone/a'), { value: 2, code: 'accepted' })
  t.same(await answer('/greet'), { code: 'accepted' })

  write('migrated', migrating)
  t.equal((await deploying.deploy()).code, 0)
  write('of before')
  const wayBack = await deploying.deploy()
  // It ends at the node that has the workers.
  t.match([wayBack.code, wayBack.reports.at(-1)], [1, { failure: /version 2/ }])
  await killAll()
  t.same(await answer('/tally/a'), { value: 3, code: 'migrated' }, 'a way back that was refused')
}
