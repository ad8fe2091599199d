/** What a node does with its host processes and their output. */

import { pino } from 'pino'
import t, { type Test } from 'tap'
import type { WorkerId } from '../../src/base/identity.ts'
import { realWorld } from '../../src/base/world.ts'
import { NewerCode } from '../../src/node/deploy/newer-code.ts'
import { PrintedLines } from '../../src/node/printed-lines.ts'
import type { HostProcess } from '../../src/node/processes/host-process.ts'
import { HostWatch } from '../../src/node/processes/host-watch.ts'
import { IsolatedHosts } from '../../src/node/processes/isolated-hosts.ts'
import type { PrintedLine } from '../../src/wire/printed.ts'

const ROUND_MS = 100

t.test('ends a silent process after the time limit of its turns', (t) => {
  const killed: string[] = []
  const process = (name: string, own?: WorkerId) => {
    return {
      id: 1,
      port: 1,
      silentMs: 0,
      onlyWorker: own,
      kill: () => killed.push(name),
      giveUpOpening() {},
      askBlocker() {},
    } as unknown as HostProcess
  }
  const shared = process('shared')
  const own = process('own', { class: 'quick', key: 'a' })
  const talking = process('talking')
  const lines: string[] = []
  const log = pino({ base: null, timestamp: false }, { write: (line: string) => lines.push(line) })
  const all = [shared, own, talking]
  const watch = new HostWatch(
    { hosts: { all, serving: all }, log },
    { turnMs: (of) => (of ? 1_000 : 5_000) },
  )
  const at = new Map<string, number>()
  for (let ms = ROUND_MS; ms <= 8_000; ms += ROUND_MS) {
    talking.silentMs = 0
    watch.round(ROUND_MS)
    for (const name of killed) if (!at.has(name)) at.set(name, ms)
    if (ms === 2_900) t.equal(watch.note, undefined, 'not noted yet')
    if (ms === 3_000) t.match(watch.note, 'a worker blocks it', 'the shared one is noted')
  }
  t.strictSame(
    [...at],
    [
      ['own', 3_000],
      ['shared', 7_000],
    ],
  )
  t.match(lines[0], /"silentMs":3000,"worker":"quick\/a"/)
  t.end()
})

const MAX = 3

function ownHosts(t: Test): IsolatedHosts {
  let port = 0
  const own = new IsolatedHosts(
    { world: realWorld },
    {
      stopsFirst: () => false,
      start: async (worker, generation) =>
        ({
          onlyWorker: worker,
          generation,
          port: ++port,
          isUsable: true,
        }) as unknown as HostProcess,
      retire: (host) => {
        host.retiring = true
      },
      max: MAX,
    },
  )
  t.teardown(() => own.clear())
  return own
}

t.test('limits the number of processes for workers of their own', async (t) => {
  const own = ownHosts(t)
  const ask = (key: string) => own.get({ class: 'c', key } satisfies WorkerId, 1)
  const asked = await Promise.allSettled(Array.from({ length: 10 }, (_, i) => ask(`k${i}`)))
  t.equal(asked.filter(({ status }) => status === 'fulfilled').length, MAX)
  await t.rejects(ask('more'), { code: 'ARIES_E_NO_TARGET', message: /\b3\b/ })
  const first = await ask('k0')
  own.left(first)
  t.equal((await ask('more')).onlyWorker?.key, 'more', 'one left, another may come')
})

t.test('a deploy that was refused leaves no process of its code', async (t) => {
  const own = ownHosts(t)
  const worker = { class: 'c', key: 'a' }
  own.used(await own.get(worker, 1))
  const refused = await own.replace(worker, 2)
  own.giveUp(2)
  t.ok(refused.retiring)
  t.equal((await own.get(worker, 1)).generation, 1)
  const moved = await own.replace(worker, 3)
  own.used(moved)
  own.giveUp(3)
  t.notOk(moved.retiring, 'but that of a worker which cannot go back')
})

const line = (text: string, more: Partial<PrintedLine> = {}): PrintedLine => {
  return { atMs: 1, stream: 'stdout', text, ...more }
}
const textsOf = ({ lines }: { readonly lines: readonly PrintedLine[] }): string[] =>
  lines.map(({ text }) => text)

t.test('finds the newest lines, and later ones', async (t) => {
  const kept = new PrintedLines(1_000)
  kept.add(['a', 'b', 'c'].map((text) => line(text)))
  const first = kept.find({ limit: 2 })
  t.strictSame(textsOf(first), ['b', 'c'])
  t.strictSame(textsOf(kept.find({ limit: 2, after: first.next })), [])
  kept.add(['d', 'e', 'f'].map((text) => line(text)))
  const second = kept.find({ limit: 2, after: first.next })
  t.strictSame(textsOf(second), ['d', 'e'], 'the oldest first, so that none is left out')
  t.strictSame(textsOf(kept.find({ limit: 2, after: second.next })), ['f'])
  t.notOk(second.missed)
})

t.test('keeps a limited number of lines, and reports missing ones', async (t) => {
  const kept = new PrintedLines(1_000)
  kept.add([line('first')])
  const { next } = kept.find({ limit: 1 })
  for (let i = 0; i < 1_000; i++) kept.add([line(`${i} ${'x'.repeat(9_996)}`)])
  const all = kept.find({ limit: 10_000, after: next })
  t.ok(all.missed)
  t.ok(all.lines.length >= 390 && all.lines.length <= 400, `${all.lines.length} are kept`)
  t.match(all.lines.at(-1)!.text, /^999 /)
  t.notOk(kept.find({ limit: 1, after: all.next }).missed)
  for (let i = 0; i < 120_000; i++) kept.add([line(String(i))])
  const short = kept.find({ limit: 1_000_000 })
  t.equal(short.lines.length, 50_000)
  t.equal(short.lines[0]!.text, '70000')
})

t.test('continues with the lines of a restarted node', async (t) => {
  const before = new PrintedLines(1_000)
  before.add([line('a'), line('b')])
  const { next } = before.find({ limit: 9 })
  const after = new PrintedLines(2_000)
  after.add([line('c')])
  const found = after.find({ limit: 9, after: next })
  t.strictSame(textsOf(found), ['c'])
  t.notOk(found.missed)
})

t.test('a deploy gets a new generation while no process runs, as in `aries dev`', async (t) => {
  const processes = { hosts: { all: [], generation: 1 }, pools: { all: [] } }
  const newerCode = new NewerCode({ ...processes, migrations() {} } as never, undefined as never)
  t.same([newerCode.beginDeploy(0), newerCode.beginDeploy(1)], [2, 2])
})
