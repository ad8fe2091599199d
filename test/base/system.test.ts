/** What Aries asks of the system and of its libraries. */
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:net'
import { endianness } from 'node:os'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import { AriesError } from '../../src/base/errors.ts'
import { listenOn } from '../../src/base/listen.ts'
import { createLogger } from '../../src/base/log.ts'
import { heapMbByDefault, pageBytes, threadsByDefault } from '../../src/base/resources.ts'
import { SameThreadWorker, startEarly, startThread } from '../../src/base/threads.ts'

const FILES = fileURLToPath(new URL('../../src/base/files.ts', import.meta.url))

const isRoot = process.getuid?.() === 0
const skip = (process.platform !== 'linux' || !isRoot) && 'needs root on Linux'

t.test('large temporary files are on a disk if the system has one', { skip }, async (t) => {
  /** Where they are, after these folders came into memory. */
  const found = (inMemory: readonly string[], env: NodeJS.ProcessEnv = {}): string => {
    const code = `
      import { execFileSync } from 'node:child_process'
      import { temporaryFolder } from '${FILES}'
      for (const folder of process.argv.slice(1)) execFileSync('mount', ['-t', 'tmpfs', 'none', folder])
      process.stdout.write(temporaryFolder())`
    const node = [process.execPath, '--input-type=module', '--eval', code, ...inMemory]
    const options = { env: { PATH: process.env['PATH'], ...env }, encoding: 'utf8' } as const
    return spawnSync('unshare', ['--mount', ...node], options).stdout
  }
  t.equal(found(['/tmp']), '/var/tmp')
  t.equal(found(['/tmp', '/var/tmp']), '/tmp')
  t.equal(found(['/tmp'], { TMPDIR: '/tmp' }), '/tmp', 'the operator decides')
})

t.test('a port that only root may use', async (t) => {
  const server = createServer()
  // Root can run tests, too, so the refusal of the system is played.
  server.listen = () => {
    const error = Object.assign(new Error('listen EACCES'), { code: 'EACCES' })
    process.nextTick(() => server.emit('error', error))
    return server
  }
  await t.rejects(listenOn(server, { host: '127.0.0.1', port: 80 }, 'listener'), {
    code: 'ARIES_E_CONFIG',
    message: /127\.0\.0\.1:80 \(listener\): this user .* or give .* CAP_NET_BIND_SERVICE$/,
  })
})

const GIB = 1024 ** 3

t.test('a container with little memory on a large machine starts few threads', async (t) => {
  t.equal(threadsByDefault(1 / 2, { cores: 128, memoryBytes: GIB }), 8)
  t.equal(threadsByDefault(1 / 2, { cores: 128, memoryBytes: 64 * GIB }), 64)
  t.equal(threadsByDefault(1, { cores: 4, memoryBytes: 2 * GIB }), 4)
  t.equal(threadsByDefault(1 / 2, { cores: 1, memoryBytes: GIB / 16 }), 1)
})

t.test('a host leaves memory for the other processes of its node', async (t) => {
  t.equal(heapMbByDefault(2 * GIB), 1_024)
  t.equal(heapMbByDefault(64 * GIB), 2_048)
  t.equal(heapMbByDefault(GIB / 16), 64)
})

t.test('finds the page size of the system', async (t) => {
  const auxv = Buffer.alloc(48)
  const write = endianness() === 'LE' ? 'writeBigUInt64LE' : 'writeBigUInt64BE'
  for (const [i, word] of [33n, 7n, 6n, 65_536n, 0n, 0n].entries()) auxv[write](word, i * 8)
  t.equal(pageBytes(auxv), 65_536)
  t.equal(pageBytes(new Uint8Array()), 4_096)
})

const ENTRY = new URL('fixtures/setup-thread.ts', import.meta.url)

/** What the thread says of its setup and of the message right after it. */
async function answerOf(value: number): Promise<unknown> {
  const thread = startThread(ENTRY, { workerData: { value } })
  const exited = once(thread, 'exit')
  const heard = once(thread, 'message')
  thread.postMessage('next')
  const [answer] = await heard
  await exited
  return answer
}

t.test('a thread gets its setup at its start, or later if it was started early', async (t) => {
  const before = { setup: { value: 1 }, first: 'next', early: undefined }
  t.strictSame(await answerOf(1), before)
  startEarly(ENTRY, { env: { EARLY: 'yes' } })
  t.strictSame(await answerOf(2), { setup: { value: 2 }, first: 'next', early: 'yes' })
  t.match(await answerOf(3), { setup: { value: 3 }, early: undefined }, 'it is used once')
})

t.test('code that runs without a thread has the same events', async (t) => {
  const here = new SameThreadWorker(async (port) => {
    port.on('message', (message) => port.postMessage({ heard: message }))
  })
  here.postMessage({ number: 1 })
  t.strictSame(await once(here, 'message'), [{ heard: { number: 1 } }])
  const exited = once(here, 'exit')
  await here.terminate()
  await exited

  const failing = new SameThreadWorker(() => Promise.reject(new Error('no')))
  const ended = new Promise((resolve) => failing.once('exit', () => resolve('ended')))
  t.match(await once(failing, 'error'), [{ message: 'no' }])
  t.equal(await ended, 'ended')
})

t.test('an error message does not repeat its cause', async (t) => {
  const lines: string[] = []
  const write = (line: string): void => void lines.push(line)
  const log = createLogger({ role: 'node', id: 'n1' }, 'info', { write })
  const message = (): string => JSON.parse(lines.at(-1)!).err.message

  const cause = new Error('no such column')
  log.warn({ err: new AriesError('ARIES_E_MIGRATE_FAILED', `failed: ${cause.message}`, { cause }) })
  t.equal(message(), 'failed: no such column')
  t.match(JSON.parse(lines[0]!).err.stack, /caused by: Error: no such column/)
  log.warn({ err: new Error('failed', { cause }) })
  t.equal(message(), 'failed: no such column')
  log.warn({ err: cause })
  t.equal(message(), 'no such column')
})
