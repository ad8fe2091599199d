/** The queue, the input and the output of jobs. */

import { mkdtempSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { createLogger } from '../../../src/base/log.ts'
import { realWorld } from '../../../src/base/world.ts'
import { lastLines } from '../../../src/cli/job-output.ts'
import {
  encodeOutput,
  OutputDecoder,
  type OutputFrame,
  readOutput,
  STREAM,
} from '../../../src/node/commands/relay/job-output.ts'
import { OutputLog } from '../../../src/node/commands/relay/output-log.ts'
import { RelayProcess } from '../../../src/node/commands/relay-process.ts'
import { nextJobs, type QueuedJob, type QueueOptions } from '../../../src/node/jobs/job-queue.ts'

const GB = 2 ** 30
const WHOLE = { cpu: 4, memoryBytes: 8 * GB }
const OPTIONS: QueueOptions = { capacity: WHOLE, placingMs: 1_000, overtakingMs: 60_000 }

const job = (id: string, more: Partial<QueuedJob> = {}): QueuedJob => ({
  id,
  priority: 0,
  cpu: 1,
  memoryBytes: 0,
  ageMs: 5_000,
  ...more,
})

t.test('starts jobs by priority and age, as many as fit', async (t) => {
  const queue = [
    job('young', { ageMs: 2_000 }),
    job('low', { priority: -1, ageMs: 50_000 }),
    job('old', { ageMs: 9_000 }),
    job('high', { priority: 7 }),
  ]
  t.strictSame(nextJobs(queue, { cpu: 4, memoryBytes: GB }, OPTIONS), [
    'high',
    'old',
    'young',
    'low',
  ])
  t.strictSame(nextJobs(queue, { cpu: 2.5, memoryBytes: GB }, OPTIONS), ['high', 'old'])
  t.strictSame(nextJobs(queue, { cpu: 0.5, memoryBytes: GB }, OPTIONS), [])
  t.strictSame(nextJobs([], WHOLE, OPTIONS), [])
})

t.test('a job starts only where its memory is free', async (t) => {
  const queue = [job('large', { memoryBytes: 6 * GB }), job('small', { memoryBytes: GB })]
  t.strictSame(nextJobs(queue, { cpu: 4, memoryBytes: 8 * GB }, OPTIONS), ['large', 'small'])
  t.strictSame(nextJobs(queue, { cpu: 4, memoryBytes: 6.5 * GB }, OPTIONS), ['large'])
  t.strictSame(nextJobs(queue, { cpu: 4, memoryBytes: 5 * GB }, OPTIONS), ['small'])
})

t.test('small jobs overtake a large one for a limited time', async (t) => {
  const room = { cpu: 1, memoryBytes: 8 * GB }
  const large = (ageMs: number, cpu = 4): QueuedJob => job('large', { cpu, ageMs })
  t.strictSame(nextJobs([large(59_000), job('small')], room, OPTIONS), ['small'])
  t.strictSame(nextJobs([large(61_000), job('small')], room, OPTIONS), [])
  t.strictSame(nextJobs([large(61_000, 5), job('small')], room, OPTIONS), ['small'], 'never here')
  const first = [large(61_000), job('small', { priority: 1 })]
  t.strictSame(nextJobs(first, room, OPTIONS), ['small'], 'before it by its priority')
})

t.test('room is left for a young job that another node is being chosen for', async (t) => {
  const young = job('young', { priority: 1, ageMs: 10 })
  const queue = [young, job('a'), job('b', { ageMs: 4_000 })]
  t.strictSame(nextJobs(queue, { cpu: 2, memoryBytes: GB }, OPTIONS), ['a'])
  const hinted = { ...OPTIONS, hinted: 'young' }
  t.strictSame(nextJobs(queue, { cpu: 2, memoryBytes: GB }, hinted), ['young', 'a'])
})

const UPPER = fileURLToPath(new URL('./fixtures/upper.ts', import.meta.url))

t.test('keeps input that arrives while the first job starts', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'aries-runner-'))
  const ended = Promise.withResolvers<number | null>()
  const log = createLogger({ role: 'node', id: 'test' }, 'silent')
  const runner = new RelayProcess({ log, world: realWorld })
  t.teardown(async () => {
    await runner.close()
    rmSync(dir, { recursive: true, force: true })
  })
  const about = { id: 'a', argv: [process.execPath, UPPER], cwd: dir, env: {}, hasInput: true }
  const output = { folder: join(dir, 'a'), outputBytesMax: 1_000, attached: false }
  runner.startJob({ ...about, ...output, needsLease: false, graceMs: 1_000 }, ({ end }) =>
    ended.resolve(end.exitCode),
  )
  t.equal(await runner.input('a', Buffer.from('first\n')), true)
  await runner.input('a', undefined)
  t.equal(await ended.promise, 0)
})

function folder(t: import('tap').Test): string {
  const dir = mkdtempSync(join(tmpdir(), 'aries-output-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  return join(dir, 'job')
}

async function read(
  from: AsyncIterable<Buffer>,
  decoder = new OutputDecoder(),
): Promise<OutputFrame[]> {
  const frames: OutputFrame[] = []
  for await (const chunk of from) frames.push(...decoder.push(chunk))
  return frames
}

const listSize = (dir: string): number =>
  readdirSync(dir).reduce((sum, name) => sum + statSync(join(dir, name)).size, 0)

const dead = { from: 0, isLive: () => false }
const text = (frames: readonly OutputFrame[]): string =>
  frames.map(({ stream, bytes }) => `${stream}:${bytes}`).join('|')

t.test('reads output in order, from any position', async (t) => {
  const dir = folder(t)
  const log = new OutputLog({ folder: dir, bytesMax: 1_000_000 })
  await Promise.all([
    log.write(STREAM.out, Buffer.from('one')),
    log.write(STREAM.err, Buffer.from('two')),
    log.write(STREAM.out, Buffer.alloc(150_000, 'x')),
  ])
  await log.close()
  const decoder = new OutputDecoder()
  const frames = await read(readOutput(realWorld.clock, dir, dead), decoder)
  t.match(text(frames), /^1:one\|2:two\|1:x{65536}\|1:x{65536}\|1:x{18928}$/)
  const rest = await read(readOutput(realWorld.clock, dir, { ...dead, from: 8 }))
  t.match(text(rest), /^2:two\|/)
  const none = await read(readOutput(realWorld.clock, dir, { ...dead, from: decoder.at }))
  t.strictSame(none, [])
  t.equal(statSync(dir).mode & 0o077, 0, 'for no other user')
})

t.test('keeps the newest output, and marks the gap', async (t) => {
  const dir = folder(t)
  const log = new OutputLog({ folder: dir, bytesMax: 80_000 })
  const line = (i: number): Buffer => Buffer.from(`line ${i} ${'x'.repeat(90)}\n`)
  let live = true
  const slow = readOutput(realWorld.clock, dir, { from: 0, isLive: () => live })
  for (let i = 0; i < 50; i++) await log.write(STREAM.out, line(i))
  const decoder = new OutputDecoder()
  const seen = decoder.push((await slow.next()).value as Buffer)
  for (let i = 50; i < 5_000; i++) await log.write(STREAM.out, line(i))
  await log.close()
  live = false
  const bytes = readdirSync(dir).reduce((sum, file) => sum + statSync(join(dir, file)).size, 0)
  t.ok(bytes > 60_000 && bytes <= 90_000, `${bytes} bytes are kept`)
  seen.push(...(await read(slow, decoder)))
  const gaps = seen.filter(({ stream }) => stream === STREAM.gap)
  t.equal(gaps.length, 1, 'it goes on behind the gap')
  t.match(String(seen.at(-1)!.bytes), /^line 4999 /)
  const late = new OutputDecoder()
  const frames = await read(readOutput(realWorld.clock, dir, dead), late)
  t.equal(frames[0]!.stream, STREAM.gap)
  t.equal(late.at, decoder.at, 'both know where they are in the whole')
})

t.test('a full log waits for its reader, until that leaves', async (t) => {
  const dir = folder(t)
  const log = new OutputLog({ folder: dir, bytesMax: 80_000 })
  log.read(0)
  // The clock of the reader keeps no process alive, and the log waits for it.
  const awake = setInterval(() => {}, 1_000)
  t.teardown(() => clearInterval(awake))
  let live = true
  const writing = (async () => {
    for (let i = 0; i < 300; i++) await log.write(STREAM.out, Buffer.from(`${i} `.repeat(300)))
    live = false
  })()
  const onRead = (at: number): void => log.read(at)
  const frames = await read(
    readOutput(realWorld.clock, dir, { from: 0, isLive: () => live, onRead }),
  )
  await writing
  t.equal(frames.length, 300, 'all of it')
  t.ok(listSize(dir) <= 80_000)
  const more = Promise.all(
    Array.from({ length: 300 }, () => log.write(STREAM.out, Buffer.alloc(1_000))),
  )
  log.read(Number.POSITIVE_INFINITY)
  await more
  t.ok(listSize(dir) <= 80_000)
  await log.close()
})

t.test('a job goes on when its output cannot be written', async (t) => {
  const file = folder(t)
  writeFileSync(file, '')
  const none = join(file, 'none')
  const log = new OutputLog({ folder: none, bytesMax: 65_536 })
  await log.write(STREAM.out, Buffer.from('lost'))
  await log.write(STREAM.out, Buffer.from('lost'))
  t.type(log.failure, Error)
  await log.close()
  t.strictSame(await read(readOutput(realWorld.clock, none, dead)), [])
})

t.test('refuses malformed output, and reads an interrupted frame again', async (t) => {
  t.throws(() => new OutputDecoder().push(Buffer.from('HTTP/1.1 200')), /invalid job output/)
  t.throws(() => new OutputDecoder().push(Buffer.from([1, 0xff, 0, 0, 0])), /invalid job output/)
  const decoder = new OutputDecoder()
  const frame = encodeOutput(STREAM.out, Buffer.from('hello'))
  t.strictSame(decoder.push(frame.subarray(0, 7)), [])
  decoder.restart()
  t.equal(decoder.at, 0)
  t.equal(text(decoder.push(frame)), '1:hello')
})

t.test('finds the last lines of both streams', async (t) => {
  const frames = ['a\nb', '\nc\n', 'd\n'].map((bytes, i) => ({
    stream: i === 1 ? STREAM.err : STREAM.out,
    bytes: Buffer.from(bytes),
  }))
  t.equal(text(lastLines(frames, 1)), '1:d\n')
  t.equal(text(lastLines(frames, 2)), '2:c\n|1:d\n')
  t.equal(text(lastLines(frames, 3)), '1:b|2:\nc\n|1:d\n')
  t.equal(text(lastLines(frames, 9)), text(frames))
  t.equal(text(lastLines([], 3)), '')
})
