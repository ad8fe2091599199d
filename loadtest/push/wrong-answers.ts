/** Releases that give wrong answers with status 200 are pushed under load, and `push.check` has to undo each. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fleet } from '../../test/contract/releases/fleet.ts'
import { Client, OpenLoop } from '../../test/helpers/load.ts'
import type { Files } from '../../test/helpers/write-files.ts'
import type { Outcome } from '../benchmark.ts'
import { formatTable, progress } from '../report.ts'
import { Meter } from '../year/meter.ts'

const OUTAGE_SECONDS_MAX = 8
const PER_SECOND = 50
const KEYS = 100
const TEST_MS = 1_000
/** The clients run for this long before and after a push. */
const REST_MS = 2_000

interface Program {
  /** A key follows it. */
  readonly path: string
  readonly route: string
  readonly files: (isWrong: boolean) => Files
  /** How many drawn keys one run of the test asks for. */
  readonly testedKeys: number
}

export interface WrongRow {
  readonly program: string
  /** As in the benchmark `year`: the share of the requests that are wrong, fail or take over a second, summed over time. */
  readonly outageSeconds: number
  readonly commandS: number
  readonly outcome: string
}

const answer = (isWrong: boolean): string => (isWrong ? 'wrong' : 'right')

const worker = (name: string, testedKeys: number, wrongKeys: RegExp): Program => ({
  path: `/${name}/`,
  route: `{ path: /${name}/:key, worker: ../${name}.mjs }`,
  files: (isWrong) => ({
    [`${name}.mjs`]: `import { Worker } from 'aries'
export default class extends Worker {
  fetch({ url }) {
    this.state.set('visits', (this.state.get('visits') ?? 0) + 1)
    return new Response(${wrongKeys}.test(url) ? '${answer(isWrong)}' : 'right')
  }
}\n`,
  }),
  testedKeys,
})

const PROGRAMS: Readonly<Record<string, Program>> = {
  tasks: {
    path: '/task/',
    route: '{ path: /task/*, task: ../task.mjs }',
    files: (isWrong) => ({
      'task.mjs': `export default () => new Response('${answer(isWrong)}')\n`,
    }),
    testedKeys: 1,
  },
  workers: worker('desk', 1, /./),
  tenth: worker('shelf', 20, /7$/),
  site: {
    path: '/site/index.html?',
    route: '{ path: /site/*, files: ../public }',
    files: (isWrong) => ({ 'public/index.html': answer(isWrong) }),
    testedKeys: 1,
  },
  command: {
    path: '/program/',
    route: '{ path: /program/*, command: node program.mjs }',
    files: (isWrong) => ({
      'program.mjs': `import { createServer } from 'node:http'
createServer((_, response) => response.end('${answer(isWrong)}')).listen(process.env.PORT)\n`,
    }),
    testedKeys: 1,
  },
}

export const PROGRAM_NAMES = Object.keys(PROGRAMS)

/** Writes a project with the right answers. `head`: its configuration without the routes. */
export function writeRightRelease(fleet: Fleet, names: readonly string[], head: string): void {
  const routes = names.map((name) => PROGRAMS[name]!.route).join(', ')
  fleet.write({
    'config/aries.yaml': `${head}push: { check: node smoke.mjs }\nroutes: [${routes}]\n`,
  })
  for (const name of names) fleet.write(PROGRAMS[name]!.files(false))
}

/** The test asks at its start, and tells the result only after its whole time. */
function smokeOf(url: string, testedKeys: number): string {
  return `const ask = async () => (await fetch('${url}' + Math.floor(Math.random() * ${KEYS}))).text()
const answers = await Promise.all(Array.from({ length: ${testedKeys} }, ask))
setTimeout(() => process.exit(answers.every((each) => each === 'right') ? 0 : 1), Math.max(1, ${TEST_MS} - performance.now()))\n`
}

/** Pushes a release in which this program is wrong, with the default trial. */
export async function pushWrongRelease(
  fleet: Fleet,
  origin: string,
  name: string,
): Promise<WrongRow> {
  const { path, files, testedKeys } = PROGRAMS[name]!
  const client = new Client(origin, 200)
  const ask = async (n: number): Promise<void> => {
    const { status, body } = await client.send('GET', path + (n % KEYS))
    if (body !== 'right') throw new Error(`${status} ${body}`)
  }
  for (let n = 0; n < KEYS; n++) await ask(n)
  const meter = new Meter(PER_SECOND, () => undefined)
  const loop = new OpenLoop(PER_SECOND, (n) => meter.measure([0], () => ask(n))).start()
  fleet.write({ ...files(true), 'smoke.mjs': smokeOf(origin + path, testedKeys) })
  await sleep(REST_MS)
  const beganMs = performance.now()
  const { stdout, stderr } = await fleet.aries('push')
  const commandS = (performance.now() - beganMs) / 1_000
  progress(stderr + stdout)
  await sleep(REST_MS)
  await loop.stop()
  await client.close()
  fleet.write(files(false))
  const isUndone = /is undone.*push\.check has failed/s.test(stderr)
  const { outageSeconds } = meter.harm
  return { program: name, outageSeconds, commandS, outcome: isUndone ? 'undone' : 'not undone' }
}

export function wrongOutcome(rows: readonly WrongRow[]): Outcome {
  const table = formatTable(rows, [
    { key: 'program', title: 'wrong answers of' },
    { key: 'outcome', title: 'the push is' },
    { key: 'outageSeconds', title: 'outage seconds', digits: 1, spread: true },
    { key: 'commandS', title: 'the command ends, s', digits: 1, spread: true },
  ])
  const faults = rows.flatMap(({ program, outcome, outageSeconds }) => {
    if (outcome !== 'undone') return `the check has not undone the release (${program})`
    const isCostly = outageSeconds > OUTAGE_SECONDS_MAX
    return isCostly ? `over ${OUTAGE_SECONDS_MAX} outage seconds (${program})` : []
  })
  return { rows, paragraphs: [table], faults }
}
