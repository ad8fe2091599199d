/** Times the commands that operate a machine through SSH, each for a small project and a larger one in turn. */
import { execFileSync, spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { lstatSync, readdirSync, utimesSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { SshLab } from '../test/helpers/sshd.ts'
import { type Outcome, type RunOptions, runBenchmark } from './benchmark.ts'
import { countOption, listOption } from './options.ts'
import { RemoteProject, type Scope } from './push/remote-project.ts'
import { formatTable, progress } from './report.ts'
import { inRounds } from './rounds.ts'

const FILE_BYTES = 10_000
const FILES_PER_PACKAGE = 30
/** The old processes of a change end meanwhile, and the machine prepares the next release. */
const PAUSE_MS = 2_000
const FACTOR = 10
const PARTS = ['files', 'commands']
const PUSH = ['push', '--trial', '0']
const HAS_RSYNC = spawnSync('rsync', ['--version']).status === 0

interface Options extends RunOptions {
  readonly files: number
  readonly only?: readonly string[]
}

interface Row {
  readonly larger: string
  readonly command: string
  readonly smallS: number
  readonly largeS: number
  readonly moreS: number
}

interface Step {
  readonly name: string
  /** Not timed. */
  readonly before?: (project: RemoteProject) => Promise<unknown>
  readonly run: (project: RemoteProject) => Promise<unknown>
}

const aries = (line: string, input?: string): Step => ({
  name: `\`aries ${line}\``,
  run: (project) => project.aries(line.split(' '), input),
})

const SET_VARIABLE: Step = {
  name: '`aries env set COLOR --trial 0`',
  run: (project) =>
    project.aries(['env', 'set', 'COLOR', '--trial', '0'], randomBytes(4).toString('hex')),
}

/** No push can do less and still notice every change on both ends. */
const FLOOR: Step = {
  name: 'the floor: `readdir` and `lstat` of all files, on both ends',
  async run({ fleet }) {
    for (const folder of [fleet.project, fleet.pathOn('m', 'releases/f1.current')]) walk(folder)
  },
}

function walk(folder: string): void {
  for (const each of readdirSync(folder, { withFileTypes: true })) {
    if (each.isDirectory()) walk(`${folder}/${each.name}`)
    else lstatSync(`${folder}/${each.name}`)
  }
}

async function changeLine(project: RemoteProject): Promise<void> {
  project.fleet.write({ 'name.mjs': `export default '${randomBytes(4).toString('hex')}'\n` })
}

async function compare(larger: string, pair: readonly RemoteProject[], steps: readonly Step[]) {
  const rows: Row[] = []
  for (const { name, before, run } of steps) {
    const times: number[] = []
    for (const project of pair) {
      await before?.(project)
      const beganMs = performance.now()
      await run(project)
      times.push((performance.now() - beganMs) / 1_000)
    }
    const [smallS, largeS] = times as [number, number]
    progress(`${name}: ${smallS.toFixed(2)} s and ${largeS.toFixed(2)} s`)
    rows.push({ larger, command: name, smallS, largeS, moreS: largeS - smallS })
  }
  return rows
}

/** They count as installed an hour ago, because a push does not remember files that are less than a minute old. */
function addPackages({ fleet }: RemoteProject, files: number): void {
  const installed = new Date(Date.now() - 3_600_000)
  for (let i = 0; i < files; i++) {
    const [name, n] = [`p${Math.floor(i / FILES_PER_PACKAGE)}`, i % FILES_PER_PACKAGE]
    const text = randomBytes(FILE_BYTES * 0.75).toString('base64')
    const path = `node_modules/${name}/${n === 0 ? 'package.json' : `lib/part${n % 2}/f${n}.js`}`
    fleet.write({ [path]: n === 0 ? JSON.stringify({ name, text }) : text })
    utimesSync(join(fleet.project, path), installed, installed)
  }
}

async function ofFiles(scope: Scope, lab: SshLab, { files, rounds }: Options): Promise<Row[]> {
  const pair = [
    await RemoteProject.start(scope, lab, 'few'),
    await RemoteProject.start(scope, lab, 'many'),
  ]
  addPackages(pair[1]!, files)
  // The project's own files must not count as writes of the machine.
  execFileSync('sync')
  const rsync = (project: RemoteProject, ...flags: string[]) =>
    project.run('rsync', [
      '-a',
      '--delete',
      ...flags,
      './',
      `${project.alias}:${join(project.fleet.root, 'copy')}`,
    ])
  for (const project of pair) {
    project.configure('routes: [{ path: /*, task: ../greet.mjs }]')
    project.fleet.write({
      'greet.mjs': `import name from './name.mjs'\nexport default () => new Response(name)\n`,
    })
    await changeLine(project)
    await project.aries(PUSH)
    if (HAS_RSYNC) await rsync(project)
  }
  execFileSync('sync')
  const before = (project: RemoteProject) => changeLine(project).then(() => sleep(PAUSE_MS))
  const push = (project: RemoteProject) => project.aries(PUSH)
  const peers: Step[] = [
    { name: '`rsync -a`, which misses a file with its old size and time', run: rsync },
    { name: '`rsync -a --checksum`', run: (project) => rsync(project, '--checksum') },
  ]
  const steps: Step[] = [
    { name: '`aries push --trial 0`', before, run: push },
    {
      name: 'the same, right after a push',
      before: (each) =>
        changeLine(each)
          .then(() => push(each))
          .then(() => changeLine(each)),
      run: push,
    },
    { ...aries('rollback'), before: () => sleep(PAUSE_MS) },
    SET_VARIABLE,
    FLOOR,
    ...(HAS_RSYNC ? peers.map((each) => ({ ...each, before: changeLine })) : []),
  ]
  const larger = `${(files * FILE_BYTES) / 1e6} MB, ${files.toLocaleString('en-US')} files`
  return inRounds(rounds, () => compare(larger, pair, steps))
}

/** One server, one background process, two schedules and ten variables for each `factor`. */
async function setUpCommands(project: RemoteProject, factor: number): Promise<void> {
  const lines = (count: number, line: (n: number) => string): string =>
    Array.from({ length: count * factor }, (_, n) => `${line(n)}\n`).join('')
  project.configure(`routes:\n${lines(1, (n) => `  - { path: /app${n}, backend: web${n} }`)}backends:
${lines(1, (n) => `  web${n}: { command: [node, server.mjs, web${n}] }`)}commands:
${lines(1, (n) => `  clock${n}: { command: [sleep, '${1_000 + n}'] }`)}schedules:
${lines(2, (n) => `  report${n}: { command: echo done, cron: ${n} 3 1 1 * }`)}`)
  project.fleet.write({
    'server.mjs': `import { createServer } from 'node:http'
import name from './name.mjs'
console.log('listening')
createServer((_, response) => response.end(name)).listen(process.env.PORT, '127.0.0.1')\n`,
  })
  await changeLine(project)
  await project.aries(PUSH)
  project.fleet.write({ '.env': lines(10, (n) => `VALUE_${n}=${randomBytes(16).toString('hex')}`) })
  await project.aries(['env', 'import', '.env', '--trial', '0'])
}

async function ofCommands(scope: Scope, lab: SshLab, { rounds }: Options): Promise<Row[]> {
  const pair = [
    await RemoteProject.start(scope, lab, 'one'),
    await RemoteProject.start(scope, lab, 'ten'),
  ]
  await Promise.all(pair.map((project, i) => setUpCommands(project, FACTOR ** i)))
  const reading = ['status', 'ps', 'logs', 'releases', 'schedules', 'env list']
  const steps: Step[] = [
    ...reading.map((line) => aries(line)),
    aries('run -- true'),
    aries('schedules report0 --run'),
    aries('backup', 'a passphrase\n'),
    aries('restart --command web0'),
    SET_VARIABLE,
    { ...aries(PUSH.join(' ')), before: changeLine },
    aries('rollback'),
  ]
  return inRounds(rounds, () =>
    compare('ten times the commands, schedules and variables', pair, steps),
  )
}

async function inLab(part: typeof ofFiles, options: Options): Promise<Row[]> {
  const endings: (() => unknown)[] = []
  let hasPassed = false
  const scope: Scope = {
    teardown: (end) => void endings.unshift(end),
    passing: () => hasPassed,
    comment: progress,
  }
  try {
    const rows = await part(scope, new SshLab(scope), options)
    hasPassed = true
    return rows
  } finally {
    for (const end of endings) await end()
  }
}

async function run(options: Options): Promise<Outcome> {
  const { only = PARTS } = options
  const rows = [
    ...(only.includes('files') ? await inLab(ofFiles, options) : []),
    ...(only.includes('commands') ? await inLab(ofCommands, options) : []),
  ]
  const table = formatTable(rows, [
    { key: 'larger', title: 'the larger project' },
    { key: 'command', title: 'command' },
    { key: 'smallS', title: 'small, s', digits: 2, spread: true },
    { key: 'largeS', title: 'larger, s', digits: 2, spread: true },
    { key: 'moreS', title: 'more, s', digits: 2, spread: true },
  ])
  return { rows, paragraphs: [table, HAS_RSYNC ? '' : 'rsync is not installed'], faults: [] }
}

await runBenchmark<Options>({
  options: [
    countOption('--files <n>', 'files of 10 kB in the larger project', 30_000),
    listOption('--only', 'only these parts', PARTS),
  ],
  rounds: 2,
  quick: { files: 3_000, rounds: 1 },
  help: 'Each project has a front and a node behind an sshd on loopback. Commands share a connection that is open.',
  run,
})
