/** Builds today's code and the last release. A build takes seconds, so it waits until a check asks for it. */
import { join } from 'node:path'
import { type Build, read, run, write } from './releases.ts'

const builds = new Map<Build, Promise<void>>()

/** Resolves when its programs, packages and declarations are in its `dist/`. */
export function built(build: Build): Promise<void> {
  if (!builds.has(build)) builds.set(build, runBuild(build))
  return builds.get(build)!
}

async function runBuild({ folder, modules }: Build): Promise<void> {
  const { scripts } = JSON.parse(read(folder, 'package.json')) as { scripts: { build: string } }
  const settings = JSON.parse(read(folder, 'tsconfig.build.json')) as { compilerOptions: object }
  const compilerOptions = {
    ...settings.compilerOptions,
    preserveSymlinks: true,
    noCheck: true,
    sourceMap: false,
    declarationMap: false,
    // Each further thread infers the same types again.
    singleThreaded: true,
  }
  // The declarations that users can reach are enough.
  const include = modules.map(({ source }) => source)
  const changed = { ...settings, compilerOptions, include }
  write(join(folder, 'tsconfig.build.json'), JSON.stringify(changed))
  await run('sh', ['-c', scripts.build], { cwd: folder })
}
