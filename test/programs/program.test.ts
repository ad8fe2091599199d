/** Real programs below real wrappers. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import t from 'tap'
import { programProblem } from '../../src/programs/launch.ts'
import { Program, type ProgramStart } from '../../src/programs/program.ts'
import { isAlive } from '../helpers/exit.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'

const cwd = mkdtempSync(join(tmpdir(), 'aries-program-'))
t.teardown(() => rmSync(cwd, { recursive: true, force: true }))
const FILES = {
  'package.json': '{ "type": "module", "scripts": { "start": "exec node server.js" } }',
  'server.js': `import { createServer } from 'node:net'
process.on('SIGTERM', () => {
  console.log('signal')
  server.close()
  setTimeout(() => process.stdout.write('saved\\n', () => process.exit()), 200)
})
const server = createServer().listen(process.env.PORT, '127.0.0.1', () => console.log('pid', process.pid))`,
  // As turbo does, it begins a session, withholds variables, carries the output, and gives its child no time.
  'hasty.js': `import { spawn } from 'node:child_process'
const { PATH, PORT } = process.env
const child = spawn('sh', ['-c', 'node server.js; true'], { detached: true, env: { PATH, PORT } })
child.stdout.pipe(process.stdout)
child.on('exit', () => process.exit())
process.on('SIGTERM', () => process.kill(-child.pid, 'SIGKILL'))`,
  'master.js': `import cluster from 'node:cluster'
if (cluster.isPrimary) {
  const worker = cluster.fork()
  process.on('SIGTERM', () => worker.process.kill())
  worker.on('exit', () => console.log('master ends'))
} else await import('./server.js')`,
  'windows.sh': '#!/bin/sh\r\n\r\necho hello\r\nexit 1\r\n',
}
for (const [name, text] of Object.entries(FILES))
  writeFileSync(join(cwd, name), text, { mode: 0o755 })

async function run(line: string, more: Partial<ProgramStart> = {}) {
  const [port] = await freePorts(1)
  const env = { ...process.env, PORT: String(port), npm_config_update_notifier: 'false' }
  let output = ''
  const start = { argv: ['sh', '-c', line], cwd, env, ...more }
  const program = await Program.start(start, async (_, chunks) => {
    for await (const chunk of chunks) output += chunk.toString()
  })
  return {
    program,
    port: port!,
    async pid(): Promise<number> {
      await until('the program tells its process', () => /pid \d+\n/.test(output))
      return Number(/pid (\d+)/.exec(output)![1])
    },
    async lastLines(): Promise<string[]> {
      await program.closeOutput()
      return output
        .replace(/^.*pid \d+\n/s, '')
        .trim()
        .split('\n')
    },
  }
}

for (const [line, hasPort, ...more] of [
  ['npm start', false],
  ['timeout 1d node server.js', false],
  ['while true; do node server.js; done', false],
  ['node hasty.js', true],
  ['node master.js', true, 'master ends'],
] as const) {
  await t.test(`the server of \`${line}\` gets one signal, and time to save`, async (t) => {
    const running = await run(line)
    await running.pid()
    const port = hasPort ? running.port : 0
    const onTimeout = (): void => void t.fail('it is killed')
    await running.program.end({ signal: 'SIGTERM', timeoutMs: 20_000, port, onTimeout })
    t.same(await running.lastLines(), ['signal', 'saved', ...more])
  })
}

const DAEMON = `(setsid sh -c 'trap "" TERM; echo pid $$; exec sleep 60' &)`

await t.test('a daemon that ignores the signal is killed after the time limit', async (t) => {
  const running = await run(DAEMON)
  const pid = await running.pid()
  await running.program.exited
  await running.program.end({ signal: 'SIGTERM', timeoutMs: 100 })
  await until('the daemon has ended', () => !isAlive(pid))
  t.same(await running.lastLines(), [''])
})

await t.test('a daemon outlives a program that spares daemons', async (t) => {
  const running = await run(DAEMON, { sparesDaemons: true })
  const pid = await running.pid()
  t.teardown(() => process.kill(pid, 'SIGKILL'))
  await running.program.end()
  await running.lastLines()
  t.ok(isAlive(pid))
})

await t.test('all groups of a program end when its starter is killed', async (t) => {
  const source = `const { Program } = await import('${import.meta.resolve('../../src/programs/program.ts')}')
const argv = ['sh', '-c', 'timeout 60 sh -c "echo \\\\$\\\\$; exec sleep 60"; true']
await Program.start({ argv, cwd: '/', env: process.env }, async (_, chunks) => {
  for await (const chunk of chunks) process.stdout.write(chunk)
})`
  const starter = spawn(process.execPath, ['--input-type=module', '-e', source])
  const pid = Number((await once(starter.stdout, 'data'))[0])
  t.ok(isAlive(pid))
  starter.kill('SIGKILL')
  await until('the program has ended', () => !isAlive(pid))
})

await t.test('a program opens its output by name', async (t) => {
  const { program, lastLines } = await run('echo one > /dev/stdout; echo two > /dev/stderr')
  t.match(await program.exited, { exitCode: 0 })
  await program.end()
  t.same((await lastLines()).sort(), ['one', 'two'])
})

await t.test('a script with CRLF is named as the cause', async (t) => {
  const words = /windows\.sh has the line ends of Windows/
  t.match(await programProblem('./windows.sh', { cwd, env: {} }), words)
  for (const line of ['true && ./windows.sh', 'sh windows.sh']) {
    const { program } = await run(line)
    t.match((await program.exited).cause, words, line)
    await program.end()
  }
})
