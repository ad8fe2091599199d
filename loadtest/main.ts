/** `npm run bench -- NAME [options]`: runs a program of the list. */
import { fileURLToPath } from 'node:url'
import { BENCHMARKS, CHECKS, PROGRAMS, type Program } from './list.ts'

function usage(): string {
  const line = ({ name, about }: Program): string => `  ${name.padEnd(17)}${about}`
  return `Usage: npm run bench -- NAME [options]

Benchmarks:
${BENCHMARKS.map((one) => `${line(one)} (${one.minutes} min)`).join('\n')}

Checks:
${CHECKS.map(line).join('\n')}

\`npm run bench -- NAME --help\` lists the options of one.`
}

const [name = '--help', ...options] = process.argv.slice(2)
const program = PROGRAMS.find((one) => one.name === name)
if (program) {
  const url = new URL(program.file, import.meta.url)
  // Each program parses the command line, and some start themselves again with it.
  process.argv = [process.execPath, fileURLToPath(url), ...options]
  await import(url.href)
} else if (name === '--help' || name === '-h') {
  console.log(usage())
} else {
  console.error(`error: there is no benchmark or check "${name}"\n\n${usage()}`)
  process.exitCode = 1
}
