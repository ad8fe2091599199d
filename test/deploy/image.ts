/**
 * The image of a project, built by the Dockerfile without a container engine: `node test/deploy/image.ts`.
 * It takes a few minutes, because it installs Debian and packages from their servers.
 */
import { execFileSync, spawnSync } from 'node:child_process'
import { cpSync, existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import t, { type Test } from 'tap'
import { buildImage } from '../helpers/image.ts'
import { mayMakeMachines } from '../helpers/machines.ts'

const ROOT = fileURLToPath(new URL('../../', import.meta.url))
const SERVE = fileURLToPath(new URL('fixtures/serve-image.ts', import.meta.url))

function reasonToSkip(): string | false {
  if (process.getuid?.() !== 0) return 'needs root'
  if (spawnSync('debootstrap', ['--version']).status !== 0) return 'debootstrap is not installed'
  return !mayMakeMachines() && 'no network namespace may be made here'
}

/** A project with Aries as a package, as docs/reference/containers.md says. */
function project(folder: string): string {
  const context = join(folder, 'project')
  execFileSync(process.execPath, [join(ROOT, 'src/cli/bin.js'), 'init', context])
  cpSync(join(ROOT, 'config/deploy/containers'), context, { recursive: true })
  writeFileSync(join(context, '.env'), 'PGPASSWORD=secret')
  const pack = ['pack', '--silent', '--pack-destination', context]
  const file = execFileSync('npm', pack, { cwd: ROOT, encoding: 'utf8' }).trim().split('\n').at(-1)
  const install = ['install', '--package-lock-only', '--no-audit', `./${file}`]
  execFileSync('npm', install, { cwd: context, stdio: 'ignore' })
  return context
}

function folderOf(t: Test): string {
  const folder = mkdtempSync(join(tmpdir(), 'aries-image-test-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  return folder
}

t.setTimeout(1_200_000)

t.test('the image serves, read-only and without root', { skip: reasonToSkip() }, async (t) => {
  const folder = folderOf(t)
  const image = buildImage(project(folder), folder)
  t.ok(existsSync(join(image.root, 'app/workers/counter.ts')), 'it has the code')
  t.notOk(existsSync(join(image.root, 'app/.env')), 'it has no secrets')
  t.strictSame(image.volumes, ['/data'])

  const file = join(folder, 'image.json')
  writeFileSync(file, JSON.stringify(image))
  const { NODE_OPTIONS: _options, ...env } = process.env
  const { stdout, stderr } = spawnSync(process.execPath, [SERVE, file], { env, encoding: 'utf8' })
  const found = stdout.split('\n').findLast((line) => line.startsWith('{"unhealthy"')) ?? '{}'
  t.match(JSON.parse(found), {
    unhealthy: 1,
    written: 1,
    answers: ['200 1', '200 2'],
    healthy: 0,
    users: ['1000', '1000'],
    exits: [0, 0],
  })
  if (!t.passing()) t.comment(`${stdout}${stderr}`.slice(-5_000))
})
