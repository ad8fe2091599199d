/**
 * `npm run bench -- compare-objects`: runs random programs of Durable Objects in workerd and in Aries, and prints the first
 * difference of each. Runs in a network namespace that has only loopback. Linux only.
 */
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'
import { Command } from 'commander'
import { until } from '../test/helpers/until.ts'
import { type Program, programOf } from './compare/programs.ts'
import { killTree, run } from './objects/system.ts'
import { wholeNumber } from './options.ts'
import { enterOwnNetwork } from './own-network.ts'
import { requirePeer } from './peer-modules.ts'
import { WORKERD_VERSION } from './peers.ts'

const fileOf = (path: string): string => fileURLToPath(new URL(path, import.meta.url))

const ARIES = '127.0.0.1:8080'
const WORKERD = '127.0.0.1:8081'
const ECHO_PORT = 8090
/** Programs that run at the same time. More would disturb each other's timers. */
const TOGETHER = 10
/**
 * How much slower each try of a program is. A difference counts if it is there each time: things that happen at almost the
 * same time get further apart.
 */
const SLOWER = [1, 2, 4, 8]

const MAP = {
  cluster: 'compare',
  epoch: 1,
  nodes: [{ id: 'n1', host: '127.0.0.1', gossip: 7101, data: 7201, admin: 7301 }],
  fronts: [{ id: 'f1', host: '127.0.0.1', gossip: 7100, admin: 7300 }],
}
const CONFIG = {
  map: './cluster.yaml',
  store: 'sqlite:./aries.db',
  listeners: [{ http: ARIES }],
  cloudflare: './wrangler.json',
  pool: { taskTimeoutMs: 120_000 },
}

/** What a program has seen. */
interface Output {
  readonly ended: readonly unknown[]
  readonly log: readonly string[]
}

async function outputOf(address: string, program: Program): Promise<Output> {
  const response = await fetch(`http://${address}/`, {
    method: 'POST',
    body: JSON.stringify(program),
  })
  if (!response.ok) throw new Error(`${address}: ${response.status} ${await response.text()}`)
  return (await response.json()) as Output
}

interface Difference {
  /** Both have done the same in another order, which may be by chance if it was possible at the same moment. */
  readonly isOrder: boolean
  readonly text: string
}

/** Runs the program in both. Undefined: they can do the same. */
async function differenceOf(program: Program): Promise<Difference | undefined> {
  const [all, own]: [Output[], Output[]] = [[], []]
  for (const slower of SLOWER) {
    const tried = { ...program, name: `${program.name}-${slower}` }
    const outputs = await Promise.all([outputOf(WORKERD, tried), outputOf(ARIES, tried)])
    const [there, here] = outputs.map((output) => comparable(output)) as [Output, Output]
    all.push(there)
    own.push(here)
    if (isAny(all, own, isDeepStrictEqual)) return undefined
  }
  const isOrder = isAny(all, own, (a, b) => isDeepStrictEqual(sorted(a), sorted(b)))
  return { isOrder, text: described(all.at(-1)!, own.at(-1)!) }
}

function isAny<T>(all: readonly T[], others: readonly T[], are: (a: T, b: T) => boolean): boolean {
  return all.some((a) => others.some((b) => are(a, b)))
}

/**
 * Each try has objects of its own. If the object has begun anew, workerd may also fail events whose changes are stored,
 * and which have ended.
 */
function comparable({ ended, log }: Output): Output {
  const lines = log.map((line) => line.replace(/-\d /, ' '))
  const isReset = lines.filter((line) => /^\w+ constructor$/.test(line)).length > 1
  return { ended: isReset ? [] : ended, log: lines }
}

function sorted({ ended, log }: Output): Output {
  return { ended, log: log.toSorted() }
}

function described(there: Output, here: Output): string {
  const [a, b] = [there, here].map(({ log, ended }) => [...log, ...ended.map((one) => `= ${one}`)])
  const at = a!.findIndex((line, i) => line !== b![i])
  const first = at === -1 ? a!.length : at
  const lines = (of: readonly string[]): string => of.slice(first, first + 4).join('\n    ')
  const before = a!.slice(Math.max(0, first - 4), first)
  return `    ${before.join('\n    ')}\n  workerd:\n    ${lines(a!)}\n  Aries:\n    ${lines(b!)}`
}

interface Options {
  readonly seed: number
  readonly programs: number
}

async function compare({ seed, programs }: Options): Promise<number> {
  let next = seed
  const found: Difference[] = []
  const work = async (): Promise<void> => {
    while (next < seed + programs) {
      const own = next++
      const program = programOf(own)
      const difference = await differenceOf(program)
      if (difference === undefined) continue
      found.push(difference)
      const what = difference.isOrder ? 'another order' : 'another output'
      const text = `--seed ${own}: ${what}\n  ${JSON.stringify(program.events)}\n${difference.text}\n\n`
      process.stdout.write(text)
    }
  }
  await Promise.all(Array.from({ length: TOGETHER }, work))
  const outputs = found.filter(({ isOrder }) => !isOrder).length
  const orders = found.length - outputs
  process.stdout.write(
    `${programs} programs: ${outputs} with another output, ${orders} with another order\n`,
  )
  return outputs === 0 ? 0 : 1
}

async function main(options: Options): Promise<number> {
  await enterOwnNetwork({ workerd: WORKERD_VERSION })
  const echo = createServer((request, response) => {
    setTimeout(() => response.end('an answer'), Number(request.url!.slice(1)))
  })
  await once(echo.listen(ECHO_PORT, '127.0.0.1'), 'listening')
  const folder = mkdtempSync(join(tmpdir(), 'aries-compare-'))
  const project = join(folder, 'project')
  cpSync(fileOf('./compare/'), project, { recursive: true })
  symlinkSync(fileOf('../node_modules'), join(project, 'node_modules'))
  writeFileSync(join(project, 'cluster.yaml'), JSON.stringify(MAP))
  writeFileSync(join(project, 'aries.yaml'), JSON.stringify(CONFIG))
  const disk = join(folder, 'disk')
  mkdirSync(disk)
  const { default: workerd } = requirePeer('workerd') as { default: string }
  const servers = [
    run(project, process.execPath, [fileOf('../src/cli/bin.js'), 'dev', '--config', 'aries.yaml']),
    run(disk, workerd, [
      'serve',
      '--experimental',
      `--socket-addr=http=${WORKERD}`,
      `--directory-path=disk=${disk}`,
      join(project, 'runner.capnp'),
    ]),
  ]
  try {
    for (const address of [ARIES, WORKERD]) {
      await until(`${address} answers`, async () => (await fetch(`http://${address}/`)).ok)
    }
    return await compare(options)
  } finally {
    await Promise.all(servers.map(killTree))
    echo.close()
    if (!process.env['KEEP']) rmSync(folder, { recursive: true, force: true, maxRetries: 5 })
  }
}

await new Command('compare-objects')
  .description('Run random programs of Durable Objects in workerd and in Aries.')
  .option('--seed <n>', 'the first program', wholeNumber, 1)
  .option('--programs <n>', 'how many', wholeNumber, 40)
  .action(async (options: Options) => {
    process.exitCode = await main(options)
  })
  .parseAsync()
