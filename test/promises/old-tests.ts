/** Runs the black-box tests of a release on today's code. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, globSync, rmSync, symlinkSync } from 'node:fs'
import { basename, join } from 'node:path'
import { text } from 'node:stream/consumers'
import type { Test } from 'tap'
import { leash } from '../helpers/leash.ts'
import { builtClient } from './builds.ts'
import { COMMAND_LINE, type OldTest } from './choice.ts'
import { type Build, COMMAND, checkOut, type Release, ROOT, read, run, write } from './releases.ts'
import { judge } from './verdict.ts'

const FILE_TIMEOUT_S = 600
/** The old ones need a package that is not installed, and give two tests the same port. */
const TODAYS_HELPERS = ['test/helpers/postgres.ts', 'test/helpers/ports.ts']

/** Has the signature of the module that it replaces, and runs the command as a process. */
const commandLine = (command: string): string => `import { spawn } from 'node:child_process'
export function commandLine(args) {
  const command = [${JSON.stringify(command)}, ...args]
  const child = spawn(process.execPath, command, { stdio: ['ignore', 'pipe', 'pipe'] })
  for (const name of ['stdout', 'stderr']) {
    child[name].setEncoding('utf8').on('data', (part) => process[name].write(part))
  }
  return new Promise((resolve) => child.on('close', resolve))
}`

const graftOf = (release: Release): string => `${release.folder}-on-today`

/**
 * Checks the release out once more, with today's command and packages in the place of its own. Its `src/` keeps only
 * what helpers borrow, so the release cannot run. The client stays the release's, as it does in a browser.
 */
export async function graft(release: Release, today: Build, tests: OldTest[]): Promise<void> {
  const folder = graftOf(release)
  await checkOut(release.commit, folder)
  const kept = new Set(tests.flatMap((test) => (test.release === release ? test.sources : [])))
  for (const file of globSync('src/**/*.{ts,js}', { cwd: folder })) {
    if (!kept.has(file)) rmSync(join(folder, file))
  }
  const forward = (file: string, to: string): void =>
    write(join(folder, file), `export * from ${JSON.stringify(to)}`)
  symlinkSync(join(today.folder, COMMAND), join(folder, COMMAND))
  write(join(folder, COMMAND_LINE), commandLine(join(today.folder, COMMAND)))
  for (const { name, source, built } of release.modules) {
    const isClient = name === 'aries/client'
    const target = isClient
      ? builtClient(release)!
      : join(today.folder, today.modules.find((each) => each.name === name)!.built)
    forward(source, target)
    // A browser gets the file itself.
    if (isClient) write(join(folder, built), read(target))
    else forward(built, target)
  }
  for (const file of TODAYS_HELPERS) forward(file, join(ROOT, file))
}

/** The files that `graft` means to replace, and that the release does not have. */
export function missingForGraft({ version, folder, modules }: Release): string[] {
  return [COMMAND, COMMAND_LINE, ...TODAYS_HELPERS, ...modules.map(({ source }) => source)]
    .filter((file) => !existsSync(join(folder, file)))
    .map((file) => `${version} ${file}`)
}

export async function checkGraft(t: Test, release: Release, today: Build): Promise<void> {
  const folder = graftOf(release)
  t.same(globSync('{src,dist}/**/main.*', { cwd: folder }), [], 'no program of the release is left')
  const { stdout } = await run(process.execPath, [join(folder, COMMAND), '--version'])
  t.equal(stdout.trim(), today.version, "its tests start today's command")
  const { Worker } = (await import(join(folder, 'src/worker/index.ts'))) as { Worker: unknown }
  const built = (await import(join(today.folder, today.modules[0]!.built))) as { Worker: unknown }
  t.equal(Worker, built.Worker, "its workers extend today's class")
}

/** The line of the test at which an assertion failed. Otherwise its place in a helper, or its title. */
function placeOf(title: string, details: string, file: string): string {
  const [, path, line] = /fileName: (.+)\n *lineNumber: (\d+)/.exec(details) ?? []
  if (path?.endsWith(file)) return line!
  const caller = new RegExp(`${basename(file)}:(\\d+):`).exec(details)?.[1]
  // A wait has the same line wherever it fails.
  return caller ?? (path && !path.endsWith('until.ts') ? `${basename(path)}:${line}` : title)
}

/** The assertions of a TAP text that failed, by their places. A subtest that fails by one of them does not count. */
function failuresIn(output: string, file: string): Map<string, string> {
  const failures = new Map<string, string>()
  let failedAt = 0
  const results =
    /^( *)(not )?ok \d+(?: - )?(.*?)(?: # time=.*)?$(\n\1 {2}---\n.*?(?:\n.*)*?\n\1 {2}\.\.\.$)?/gm
  for (const [whole, { length } = '', isFailed, title, details = ''] of output.matchAll(results)) {
    if (!isFailed) continue
    const isSubtest = failedAt > length && !details.includes('tapCaught')
    if (!isSubtest) failures.set(placeOf(title!, details, file), whole)
    failedAt = length
  }
  return failures
}

export async function runOldTest(t: Test, test: OldTest): Promise<void> {
  const child = spawn(process.execPath, [test.file], {
    cwd: graftOf(test.release),
    env: { ...process.env, TAP_TIMEOUT: `${FILE_TIMEOUT_S}`, TAP_SAVE_FIXTURE: '1' },
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  leash(child)
  const ended = once(child, 'exit')
  const [output, errors] = await Promise.all([text(child.stdout), text(child.stderr)])
  const [code] = await ended
  const failures = failuresIn(output, test.file)
  const count = /^# \{ total: .*/m.exec(output)?.[0]
  if (count === undefined || (code !== 0 && failures.size === 0)) {
    failures.set('end', `ended with ${code}\n${output.slice(-2_000)}\n${errors.slice(-2_000)}`)
  }
  t.comment(count?.slice(2).replaceAll(/[{}]/g, '').trim() ?? 'no count')
  for (const [, reason] of output.matchAll(/^ *(?:ok |1\.\.0).*# SKIP ?(.*)/gm)) {
    t.pass('a test is skipped', { skip: reason || true })
  }
  judge(t, failures)
}
