/**
 * `npm run bench -- examples`: how much code the examples of `workers/` need, beside the same as Durable Objects. Those
 * run in workerd, which is killed in the middle, so that both do the same: every message comes once and in order.
 * For the workers, `test/contract` shows it. Runs in a network namespace that has only loopback. Linux only.
 */
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { until } from '../test/helpers/until.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { Client } from './objects/examples/client.ts'
import { killTree, run } from './objects/system.ts'
import { enterOwnNetwork } from './own-network.ts'
import { requirePeer } from './peer-modules.ts'
import { WORKERD_VERSION } from './peers.ts'
import { formatTable, progress } from './report.ts'
import { repeat } from './rounds.ts'

const fileOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url))
const ADDRESS = '127.0.0.1:8080'

const EXAMPLES = [
  { example: 'chat room', aries: ['../workers/room.ts'], objects: ['room.js', 'client.ts'] },
  {
    example: 'assistant',
    aries: ['../workers/assistant.ts'],
    objects: ['assistant.js', 'client.ts'],
  },
] as const

/** Lines of code. Those for clients are a part of `objects`. */
export interface Row {
  readonly example: string
  readonly aries: number
  readonly objects: number
  readonly client: number
}

/** Lines without blank ones, comments and a closing bracket alone. */
function linesOf(file: string): number {
  const text = readFileSync(fileOf(file), 'utf8').replaceAll(/\/\*[\s\S]*?\*\//g, '')
  return text.split('\n').filter((line) => /\w/.test(line) && !/^\s*\/\//.test(line)).length
}

/** workerd with the objects, which store in `folder`. */
class Workerd {
  readonly #folder: string
  readonly #args: readonly string[]
  #child: ReturnType<typeof run> | undefined

  constructor(folder: string, modelPort: number) {
    this.#folder = folder
    this.#args = [
      'serve',
      '--experimental',
      `--socket-addr=http=${ADDRESS}`,
      `--directory-path=disk=${folder}`,
      `--external-addr=model=127.0.0.1:${modelPort}`,
      fileOf('./objects/examples/examples.capnp'),
    ]
  }

  async start(): Promise<void> {
    const { default: binary } = requirePeer('workerd') as { default: string }
    this.#child = run(this.#folder, binary, this.#args)
    await until('workerd answers', async () => (await fetch(`http://${ADDRESS}/room/x`)).ok)
  }

  async kill(): Promise<void> {
    if (this.#child) await killTree(this.#child)
  }
}

interface Heard {
  readonly seq: number
  readonly text?: string
  readonly content?: string
}

/** Each of four clients sends 50 messages while workerd is killed, and hears all of them once. */
async function tryRoom(workerd: Workerd): Promise<void> {
  const heard: Heard[][] = []
  const clients = Array.from({ length: 4 }, (_, i) => {
    heard.push([])
    return new Client(`ws://${ADDRESS}/room/a`, (message: Heard) => heard[i]!.push(message))
  })
  await until('all are connected', () => clients.every(({ isReady }) => isReady))
  for (let n = 0; n < 50; n++) {
    for (const [i, client] of clients.entries()) client.send(`${i} ${n}`)
    if (n === 25) await workerd.kill().then(() => workerd.start())
    await sleep(10)
  }
  const all = Array.from({ length: 200 }, (_, i) => i + 1)
  for (const messages of heard) {
    await until('a client hears all messages', () => messages.length >= all.length)
    const sent = new Set(messages.map(({ text }) => text))
    if (
      !isDeepStrictEqual(
        messages.map(({ seq }) => seq),
        all,
      ) ||
      sent.size !== all.length
    ) {
      throw new Error(`a client heard ${JSON.stringify(messages)}`)
    }
  }
  for (const client of clients) client.close()
}

/** workerd is killed while the model writes. The answer comes once all the same. */
async function tryAssistant(workerd: Workerd, asked: () => number): Promise<void> {
  const heard: Heard[] = []
  const client = new Client(`ws://${ADDRESS}/assistant/a`, (message: Heard) => {
    if (message.content !== undefined) heard.push(message)
  })
  client.send('how are you?')
  await until('the model is asked', () => asked() === 1)
  await workerd.kill()
  await workerd.start()
  await until('the answer is there', () => heard.length === 2)
  const contents = heard.map(({ content }) => content)
  if (!isDeepStrictEqual(contents, ['how are you?', 'fine'])) throw new Error(`heard ${contents}`)
  client.close()
}

async function tryBoth(): Promise<void> {
  let asked = 0
  // Its first answer never comes.
  const model = createServer((request, response) => {
    request.resume()
    asked++
    const part = JSON.stringify({ choices: [{ delta: { content: 'fine' } }] })
    if (asked > 1) response.end(`data: ${part}\n\ndata: [DONE]\n\n`)
  })
  await once(model.listen(0, '127.0.0.1'), 'listening')
  const folder = mkdtempSync(join(tmpdir(), 'aries-examples-'))
  const workerd = new Workerd(folder, (model.address() as AddressInfo).port)
  try {
    await workerd.start()
    progress('the chat room as a Durable Object')
    await tryRoom(workerd)
    progress('the assistant as a Durable Object')
    await tryAssistant(workerd, () => asked)
  } finally {
    await workerd.kill()
    rmSync(folder, { recursive: true, force: true })
    model.closeAllConnections()
    model.close()
  }
}

const sum = (files: readonly string[]): number =>
  files.reduce((lines, file) => lines + linesOf(file), 0)

async function count({ rounds }: RunOptions): Promise<Outcome> {
  await enterOwnNetwork({ workerd: WORKERD_VERSION })
  await repeat(rounds, tryBoth)
  const rows: Row[] = EXAMPLES.map(({ example, aries, objects }) => ({
    example,
    aries: sum(aries),
    objects: sum(objects.map((name) => `./objects/examples/${name}`)),
    client: linesOf('./objects/examples/client.ts'),
  }))
  const table = formatTable(rows, [
    { key: 'example', title: 'lines of code' },
    { key: 'aries', title: 'Aries' },
    { key: 'objects', title: 'Durable Objects' },
    { key: 'client', title: 'of which for clients' },
  ])
  return { rows, paragraphs: [table], faults: [] }
}

await runBenchmark({ rounds: 1, quick: { rounds: 1 }, run: count })
