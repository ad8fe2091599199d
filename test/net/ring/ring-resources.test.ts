import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { connect } from 'node:tls'
import { promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import t, { type Test } from 'tap'
import { RingResources } from '../../../src/net/ring/ring-resources.ts'
import { until } from '../../helpers/until.ts'
import { Client, NEEDS_RING } from './harness.ts'

const openFiles = (): number => readdirSync('/proc/self/fd').length
const maps = (): number => readFileSync('/proc/self/maps', 'utf8').split('io_uring').length

async function start(): Promise<{ thread: Worker; resources: RingResources; ports: number[] }> {
  const resources = new RingResources()
  const thread = new Worker(new URL('thread.ts', import.meta.url), { workerData: resources.buffer })
  const [ports] = (await once(thread, 'message')) as [number[]]
  return { thread, resources, ports }
}

/** A thread listens and is terminated; then its files are closed. */
async function terminate(t: Test): Promise<void> {
  const { thread, resources, ports } = await start()
  const [port, tlsPort] = ports as [number, number]
  const served = new Client(t, port)
  served.socket.write('hello')
  await until('the echo', () => served.text === 'hello')
  const encrypted = connect({ port: tlsPort, host: '127.0.0.1', rejectUnauthorized: false })
  t.teardown(() => encrypted.destroy())
  encrypted.on('error', () => {}).write('hello')
  await once(encrypted, 'data')
  thread.postMessage('block')
  await once(thread, 'message')
  const unseen = new Client(t, port)
  await once(unseen.socket, 'connect')
  await thread.terminate()
  t.notOk(served.hasEnded || unseen.hasEnded, 'nobody has told the clients yet')
  resources.release()
  const clients = [served.socket, unseen.socket, encrypted.resume()]
  await until('their end', () => clients.every(({ closed }) => closed))
  await until('the port to be free', async () => {
    const late = new Client(t, port)
    await new Promise<void>((resolve) => late.socket.on('close', () => resolve()))
    return late.refused
  })
}

t.test('a terminated thread leaves no port, connection, file or memory', NEEDS_RING, async (t) => {
  // Node itself opens some files for its first thread.
  await terminate(t)
  const before = { files: openFiles(), maps: maps() }
  await terminate(t)
  await until('all files to be closed', () => openFiles() <= before.files)
  t.equal(maps(), before.maps)
})

t.test('delivers what a thread wrote before it crashed', NEEDS_RING, async (t) => {
  const { thread, resources, ports } = await start()
  const client = new Client(t, ports[2]!)
  client.socket.write('go')
  await new Promise((resolve) => thread.on('error', () => {}).on('exit', resolve))
  resources.release()
  await until('the end', () => client.socket.closed)
  t.equal(client.text, 'last words')
})

t.test('closes what a thread closed in its last turn', NEEDS_RING, async (t) => {
  const { thread, resources, ports } = await start()
  const client = new Client(t, ports[3]!)
  client.socket.write('go')
  await once(thread, 'message')
  await thread.terminate()
  resources.release()
  await until('the end', () => client.socket.closed)
  t.ok(client.hasEnded)
})

t.test('a thread without a ring leaves nothing to do', (t) => {
  new RingResources().release()
  t.end()
})

const OPEN = `
const { openTransport, servingSockets } = await import('${new URL('../../../src/net/ring/transport.ts', import.meta.url)}')
const { name } = await openTransport('auto')
console.log(name + ': ' + (await servingSockets('auto')).why)
process.exit()`

/** Which sockets a process with these options of Node uses, and what it prints about that. */
async function opened(options: readonly string[]): Promise<{ stdout: string; stderr: string }> {
  const env = { ...process.env, NODE_OPTIONS: '', ARIES_SOCKETS: undefined }
  const args = [...options, '--input-type=module', '--eval', OPEN]
  return promisify(execFile)(process.execPath, args, { env })
}

t.test('io_uring is used where it is available, without a warning', NEEDS_RING, async (t) => {
  t.strictSame(await opened([]), {
    stdout: 'io_uring: undefined\n',
    stderr: '',
  })
})

t.test("Node's sockets serve where it is not, and the reason is told", NEEDS_RING, async (t) => {
  const withoutFfi = await opened(['--no-experimental-ffi'])
  t.match(withoutFfi, { stdout: /^node: .*node:ffi/, stderr: '' })
  const forbidden = await opened(['--permission', '--allow-fs-read=*'])
  t.match(forbidden.stdout, /^node: .*node:ffi/)
})
