// Part of `npm run lint`. Nothing in `test/contract/` reaches into `src/`, neither itself nor by a helper or a fixture:
// these tests have to outlive any change of the design. They may run the command that package.json names.
import { globSync, readFileSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'

process.chdir(join(import.meta.dirname, '..'))
const COMMAND = join(JSON.parse(readFileSync('package.json', 'utf8')).bin.aries)
/** Imports, and paths of programs that a test starts or gives to Aries. */
const PATH = /['"`]((?:\.\.?|fixtures|src|dist)\/[^'"`\s]*)['"`]/g
const SOURCE = /^(dist\/)?src(\/|$)/
const isProgram = (path) =>
  /\.[cm]?[jt]s$/.test(path) && statSync(path, { throwIfNoEntry: false })?.isFile()

const start = globSync('test/contract/**').filter(isProgram)
/** Each file that the contract reaches, and by which files. */
const ways = new Map(start.map((file) => [file, [file]]))
const faults = []
for (const [file, way] of ways) {
  for (const [, path] of readFileSync(file, 'utf8').matchAll(PATH)) {
    // A path that begins with `src/` is one in a test's own project, unless this repository has the file.
    const target = SOURCE.test(path) && isProgram(path) ? path : join(dirname(file), path)
    if (SOURCE.test(target)) {
      if (target !== COMMAND) faults.push([...way, target].join(' → '))
    } else if (/^(test|loadtest)\//.test(target)) {
      // A variable in a path stands for each file that fits.
      const reached = target.includes('$') ? globSync(target.replace(/\$.*/, '*')) : [target]
      for (const next of reached.filter(isProgram))
        if (!ways.has(next)) ways.set(next, [...way, next])
    }
  }
}
if (faults.length > 0) {
  console.error('The contract may use Aries only as users do. These files reach into its source:')
  for (const fault of faults) console.error(`  ${fault}`)
  process.exit(1)
}
