/**
 * `npm run test:containers`: follows the production guide in a real Docker and a real Kubernetes, while clients send
 * requests. The argument `compose` or `kubernetes` runs only that part. No registry of images is used.
 */
import { execFileSync } from 'node:child_process'
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { ROOT } from '../../docs/pages.ts'
import { MAIN } from '../../helpers/aries.ts'
import { baseRoot } from '../../helpers/image.ts'
import { ofGuide } from './guide.ts'
import { whyNoContainers } from './programs.ts'
import { runInSandbox } from './sandbox.ts'

const PARTS = ['compose', 'kubernetes']
const parts = process.argv.length > 2 ? process.argv.slice(2) : PARTS
const lack = parts.every((part) => PARTS.includes(part))
  ? whyNoContainers()
  : `has only the parts ${PARTS.join(' and ')}`
if (lack !== undefined) {
  console.error(`the test of containers ${lack}`)
  process.exit(1)
}

/** Makes the project and the cache of npm from which its image is built, because the sandbox has no way to a registry. */
function prepareProject(folder: string): void {
  const project = join(folder, 'project')
  execFileSync(process.execPath, [MAIN, 'init', project])
  execFileSync('npm', ['pack', '--silent', '--pack-destination', project], { cwd: ROOT })
  const env = {
    ...process.env,
    npm_config_cache: join(folder, 'npm'),
    npm_config_omit_lockfile_registry_resolved: 'false',
  }
  const script = `npm pkg delete dependencies devDependencies\n${ofGuide('npm install ./aries')}`
  execFileSync('sh', ['-ec', script], { cwd: project, env })
}

const work = mkdtempSync(join(tmpdir(), 'aries-containers-'))
try {
  const base = baseRoot()
  prepareProject(join(work, 'template'))
  for (const part of parts) {
    const folder = join(work, part)
    cpSync(join(work, 'template'), folder, { recursive: true, verbatimSymlinks: true })
    const code = await runInSandbox(folder, [join(import.meta.dirname, `${part}.ts`), base])
    if (code !== 0) process.exitCode = 1
    if (code === null) break
  }
} finally {
  rmSync(work, { recursive: true, force: true })
}
