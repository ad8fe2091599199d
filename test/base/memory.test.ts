import { spawnSync } from 'node:child_process'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import t from 'tap'
import { ArraySet } from '../../src/base/array-set.ts'
import { DEV_V8_FLAGS } from '../../src/base/child-process.ts'
import { collectAtRest } from '../../src/base/garbage.ts'
import { until } from '../helpers/until.ts'

interface Guest {
  readonly name: string
}

function guests(...names: string[]): Guest[] {
  return names.map((name) => ({ name }))
}

t.test('members may leave while the crowd is read', async (t) => {
  const crowd = new ArraySet<Guest>('guests')
  const all = guests('a', 'b', 'c', 'd', 'e', 'f')
  for (const guest of all) crowd.add(guest)
  const seen = new Set<Guest>()
  for (const guest of crowd) {
    seen.add(guest)
    crowd.delete(guest)
    crowd.delete(all[0]!)
  }
  t.equal(crowd.size, 0)
  t.same(seen, new Set(all.slice(1)))
})

t.test('members of sets of one role have the same shape, and stay apart', async (t) => {
  const [here, there] = [new ArraySet<Guest>('guests'), new ArraySet<Guest>('guests')]
  const speakers = new ArraySet<Guest>('speakers')
  const [a, b] = guests('a', 'b') as [Guest, Guest]
  here.add(a)
  there.add(b)
  t.equal(Object.getOwnPropertySymbols(a)[0], Object.getOwnPropertySymbols(b)[0])
  speakers.add(a)
  t.notOk(there.delete(a))
  t.same([[...here], [...there], [...speakers]], [[a], [b], [a]])
})

t.test('a small garbage collection frees members that have left', async (t) => {
  setFlagsFromString('--expose-gc')
  const collect = runInNewContext('gc') as (how: { type: 'minor' }) => void
  const crowd = new ArraySet<number[]>('guests')
  const arrive = (): number[][] => {
    const present = Array.from({ length: 64 }, () => Array.from({ length: 1_000 }, () => 1))
    for (const member of present) crowd.add(member)
    return present
  }
  let present = arrive()
  for (let i = 0; i < 3; i++) collect({ type: 'minor' })
  const before = process.memoryUsage().heapUsed
  for (let round = 0; round < 100; round++) {
    for (const member of present) crowd.delete(member)
    present = arrive()
  }
  for (let i = 0; i < 3; i++) collect({ type: 'minor' })
  const grownBytes = process.memoryUsage().heapUsed - before
  t.ok(grownBytes < 10_000_000, `${grownBytes} of 50 million bytes are left`)
})

t.test('garbage is collected when the process rests', async (t) => {
  const ref = new WeakRef({ text: 'garbage' })
  collectAtRest()
  const untilMs = performance.now() + 500
  // The process works, so it is not at rest yet.
  while (performance.now() < untilMs) JSON.stringify(process.versions)
  t.ok(ref.deref())
  await until('it is gone', () => ref.deref() === undefined)
})

t.test('a process of `aries dev` frees the garbage of each peak when it rests', async (t) => {
  const program = `
    import { collectAtRest } from '${new URL('../../src/base/garbage.ts', import.meta.url)}'
    import { until } from '${new URL('../helpers/until.ts', import.meta.url)}'
    const peak = () => Array.from({ length: 25_000 }, () => new Array(1_024).fill(0)).length
    const bytesMax = process.memoryUsage.rss() + 100e6
    collectAtRest()
    for (let round = 1; round <= 2; round++) {
      peak()
      await until('the process is small again', () => process.memoryUsage.rss() < bytesMax)
      console.log(round)
    }`
  const args = [...DEV_V8_FLAGS, '--input-type=module', '--eval', program]
  t.equal(spawnSync(process.execPath, args, { encoding: 'utf8' }).stdout, '1\n2\n')
})

t.test('a collection in small steps frees garbage and keeps compiled code, silently', async (t) => {
  const program = `
    import { setImmediate } from 'node:timers/promises'
    import { collectKeepingCode } from '${new URL('../../src/base/garbage.ts', import.meta.url)}'
    class Request { size = 1 }
    const sizeOf = (request) => request.size
    function compile() {
      %PrepareFunctionForOptimization(sizeOf);
      sizeOf(new Request());
      %OptimizeFunctionOnNextCall(sizeOf);
      sizeOf(new Request())
      return new WeakRef({})
    }
    const garbage = compile()
    await setImmediate()
    const alive = setInterval(() => {}, 1_000)
    for (let i = 0; i < 4; i++) await collectKeepingCode()
    clearInterval(alive)
    console.log(garbage.deref(), %ActiveTierIsTurbofan(sizeOf), Request.name)`
  const flags = ['--allow-natives-syntax', '--retain-maps-for-n-gc=1000', '--no-memory-reducer']
  // On a busy machine, V8 sometimes drops the shape of the class if other threads help to collect.
  const args = [...flags, '--single-threaded-gc', '--input-type=module', '--eval', program]
  const { stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  t.equal(stdout, 'undefined true Request\n')
  t.notMatch(stderr, /measureMemory/)
})
