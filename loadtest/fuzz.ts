/**
 * `npm run bench -- fuzz`: runs the fuzz tests with one seed after another for the given time. Stops at the
 * first failure and prints how to reproduce it. Add the failing input to the corpus.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { fileURLToPath } from 'node:url'
import { Command } from 'commander'
import { NATIVE_ORIGINS } from '../test/fuzz/native-origins.ts'
import { isCommand } from './front/pinned.ts'
import { wholeNumber } from './options.ts'
import { progress } from './report.ts'

/** Tests that use `ARIES_FUZZ_SEED` and `ARIES_FUZZ_ROUNDS`, and the number of rounds per turn. */
const TESTS = [
  ['test/wire/http1/fuzz.test.ts', 100_000],
  ['test/wire/http2/fuzz.test.ts', 2_000],
  ['test/front/forward/differential.test.ts', 3_000],
  ['test/front/http2/fuzz.long.test.ts', 3_000],
  ['test/fuzz/decoders.long.test.ts', 20_000],
] as const
/** Timeout of one turn, long enough for a shared machine. */
const TIMEOUT_S = 1_800
const ROOT = fileURLToPath(new URL('../', import.meta.url))

interface Options {
  readonly minutes: number
  readonly seed: number
  readonly only: string
}

/** Returns the installed servers, which the tests also put behind the engine. */
function findOrigins(): string {
  const found = NATIVE_ORIGINS.filter((name) => {
    if (isCommand(name)) return true
    progress(
      `continuing without ${name}, which is not installed: apt-get install nginx-light haproxy`,
    )
    return false
  })
  return found.join(' ')
}

async function turn(file: string, seed: number, rounds: number, origins: string): Promise<boolean> {
  const child = spawn(process.execPath, [file], {
    cwd: ROOT,
    // A test in an endless loop cannot time out by itself.
    timeout: (TIMEOUT_S + 60) * 1_000,
    killSignal: 'SIGKILL',
    stdio: ['ignore', 'pipe', 'inherit'],
    env: {
      ...process.env,
      ARIES_FUZZ_SEED: String(seed),
      ARIES_FUZZ_ROUNDS: String(rounds),
      ARIES_FUZZ_ORIGINS: origins,
      TAP_TIMEOUT: String(TIMEOUT_S),
    },
  })
  let output = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text
  })
  const [code] = (await once(child, 'close')) as [number | null]
  if (code === 0) return true
  process.stdout.write(output)
  const again = `ARIES_FUZZ_SEED=${seed} ARIES_FUZZ_ROUNDS=${rounds} ARIES_FUZZ_ORIGINS='${origins}'`
  progress(`failed: ${again} node ${file}`)
  return false
}

await new Command('fuzz')
  .description('Run the fuzz tests with new seeds until the time has passed or one fails.')
  .option('--minutes <n>', 'how long', wholeNumber, 10)
  .option('--seed <n>', 'the first seed', wholeNumber, Date.now() % 1_000_000_000)
  .option('--only <text>', 'only the tests whose path contains the text, such as http2', '')
  .action(async ({ minutes, seed, only }: Options, command: Command) => {
    const tests = TESTS.filter(([file]) => file.includes(only))
    if (tests.length === 0) command.error(`no fuzz test has "${only}" in its path`)
    const origins = findOrigins()
    const endMs = performance.now() + minutes * 60_000
    for (let next = seed; performance.now() < endMs; next++) {
      for (const [file, rounds] of tests) {
        if (!(await turn(file, next, rounds, origins))) {
          process.exitCode = 1
          return
        }
      }
      progress(`seed ${next}: nothing found`)
    }
  })
  .parseAsync()
