import t from 'tap'
import { Board } from '../../src/front/balance/board.ts'
import { CalledWorkers } from '../../src/front/balance/called-workers.ts'
import { mayGuess, NewWorkers } from '../../src/front/balance/new-workers.ts'
import { Nodes } from '../../src/front/balance/nodes.ts'
import { meanLoad } from '../../src/placement/cost.ts'
import { HOLDS } from '../../src/wire/headers.ts'
import { announcedPorts, ENCRYPTION_MARK } from '../../src/wire/keys/host-ports.ts'
import { IDLE } from './stubs.ts'

const MACHINE = { cpuCapacity: 2, memoryBytes: 1e9, memoryBytesMax: 4e9, requestsMax: 64 }

/** A front that knows nodes with these loads: n0, n1, … */
function start(...cpu: number[]) {
  return startWith(cpu.map((used) => ({ cpu: used })))
}

function startWith(machines: readonly Partial<typeof IDLE>[]) {
  const board = new Board()
  const nodes = new Nodes({ board, random: { next: () => 0.5 } })
  const loads = machines.map((machine) => ({ ...IDLE, ...MACHINE, ...machine }))
  const mean = meanLoad(loads)!
  nodes.set(
    loads.map((_, slot) => {
      const hostPorts = [10 + slot, ENCRYPTION_MARK]
      return { id: `n${slot}`, slot, host: 'h', dataPort: 1, poolPort: 2, hostPorts }
    }),
  )
  const report = (reportNumber: number): void => {
    for (const [slot, load] of loads.entries()) {
      const nMachines = loads.length
      board.prices.write(slot, load, { ageMs: 0, mean, nMachines, costFactor: 1, reportNumber })
    }
    board.prices.setOpen([...loads.keys()])
  }
  report(1)
  return { newWorkers: new NewWorkers({ board, nodes }, 3), board, nodes, report }
}

t.test('a blocked host is not guessed, and does not count as ended', async (t) => {
  for (const ports of [[10], [10, 11, 12]]) {
    const { newWorkers, nodes, board } = start(0)
    const node = {
      ...nodes.bySlot[0]!,
      hostPorts: announcedPorts(ports, [10]),
      hasSiblings: ports.length > 1,
    }
    nodes.set([node])
    board.setState(0, 'alive')
    const guesses = Array.from({ length: 100 }, (_, i) => newWorkers.begin('c', `c/${i}`)?.port)
    t.strictSame(new Set(guesses), new Set([undefined, ...ports.slice(1)]))
    t.strictSame(nodes.goneHosts(node), [])
  }
})

t.test('new workers are spread, and idle nodes get more of them', async (t) => {
  const { newWorkers } = start(0, 0, 1.5)
  const counts = new Map<string, number>()
  for (let i = 0; i < 300; i++) {
    const { node } = newWorkers.begin('c', `c/${i}`)!
    newWorkers.end('c', `c/${i}`, true)
    counts.set(node, (counts.get(node) ?? 0) + 1)
  }
  const [n0 = 0, n1 = 0, n2 = 0] = ['n0', 'n1', 'n2'].map((id) => counts.get(id) ?? 0)
  t.ok(Math.abs(n0 - n1) < 30, `${n0} and ${n1}`)
  t.ok(n2 > 0 && n2 < n0 - 10, `${n2} on the busy one`)
})

t.test('unequal nodes get new workers by their size, one by one and in a burst', async (t) => {
  const sizes = [4, 2, 1]
  for (const perReport of [1, 1_000]) {
    const { newWorkers, report } = startWith(sizes.map((cpuCapacity) => ({ cpu: 0, cpuCapacity })))
    const chosen = Array.from({ length: 1_000 }, (_, i) => {
      if (i % perReport === 0) report(i + 2)
      return newWorkers.begin('c', `c/${i}`)!.node
    })
    for (const [i, size] of sizes.entries()) {
      const count = chosen.filter((node) => node === `n${i}`).length
      t.ok(Math.abs(count - (1_000 * size) / 7) < 50, `${count} on ${size} of 7 cores`)
    }
  }
})

t.test('sends all requests of a new worker to the same host', async (t) => {
  const { newWorkers, report } = start(0, 0, 0)
  const first = newWorkers.begin('c', 'c/a')
  for (let i = 0; i < 20; i++) newWorkers.begin('c', `c/${i}`)
  report(2)
  t.same(newWorkers.begin('c', 'c/a'), first)
})

t.test('after wrong guesses, most requests ask the nodes', async (t) => {
  const { newWorkers } = start(0)
  const guesses = (count: number, isRight: boolean): number => {
    let guessed = 0
    for (let i = 0; i < count; i++) {
      if (newWorkers.begin('c', `c/${i}`) === undefined) continue
      guessed++
      newWorkers.end('c', `c/${i}`, isRight)
    }
    return guessed
  }
  t.equal(guesses(100, true), 100)
  t.ok(guesses(1_000, false) < 40)
  t.ok(guesses(200, true) > 100, 'it finds out that workers are new again')
  t.ok(newWorkers.begin('other', 'other/a'), 'each class for itself')
})

t.test('no guess without a host, or for a large body', async (t) => {
  const { newWorkers, board } = start(0)
  board.prices.setOpen([])
  t.equal(newWorkers.begin('c', 'c/a'), undefined)
  const head = (fields: Record<string, string>) => ({ header: (name: string) => fields[name] })
  t.ok(mayGuess(head({})))
  t.ok(mayGuess(head({ 'content-length': '100' })))
  t.notOk(mayGuess(head({ 'content-length': '100000' })))
  t.notOk(mayGuess(head({ 'transfer-encoding': 'chunked' })))
})

t.test('a worker is known for a path when two responses in a row have named it', async (t) => {
  const called = new CalledWorkers()
  const names = ['Room/x', 'Room/y', 'Room/x', 'Room/x']
  const known = names.map((name) => {
    called.learn('/a', name, 0)
    return called.get('/a')?.id
  })
  t.same(known, [undefined, undefined, undefined, { class: 'Room', key: 'x' }])
  called.learn('/a', '', 0)
  t.equal(called.get('/a'), undefined, 'none was called')
})

t.test('a path whose requests hold the thread twice belongs in a pool', async (t) => {
  const called = new CalledWorkers()
  const holds = (nowMs: number): boolean => {
    called.learn('/a', HOLDS, nowMs)
    called.learn('/a', 'Room/x', nowMs)
    called.learn('/a', 'Room/x', nowMs)
    return called.get('/a') === undefined
  }
  t.same([0, 20_000, 25_000, 90_000].map(holds), [false, false, true, true])
})

t.test('clients cannot fill the memory with paths', async (t) => {
  const called = new CalledWorkers()
  const learn = (path: string): void => {
    for (let i = 0; i < 2; i++) called.learn(path, 'Room/x', 0)
  }
  const long = `/${'x'.repeat(300)}`
  learn(long)
  t.equal(called.get(long), undefined)
  learn('/first')
  for (let i = 0; i < 30_000; i++) learn(`/${i}`)
  t.equal(called.get('/first'), undefined)
  t.ok(called.get('/29999'))
})
