/** Finds commands that would start Aries inside Aries. Members refuse the others when they are started. */
import { readFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { wordsOf } from './command-line.ts'
import type { CommandLine } from './schema/command.ts'

const STARTS = ['dev', 'front', 'node', 'proxy', 'start']
const RUNNERS = ['npm', 'npx', 'yarn', 'pnpm', 'bun', 'node']
const RUNNER_WORDS = /^(?:run|run-script|exec|-.*)$/
/** Scripts may call each other in a circle. */
const DEPTH_MAX = 8

/** `folder`: that of package.json. */
export function startsAries(command: CommandLine, folder: string, depth = 0): boolean {
  const parts = typeof command === 'string' ? command.split(/&&|\|\||[;&|\n]/) : [command]
  return parts.some((part) => {
    const [program = '', ...args] = wordsOf(part)
    if (basename(program) === 'aries') return STARTS.includes(args[0] ?? '')
    if (!RUNNERS.includes(basename(program)) || depth === DEPTH_MAX) return false
    const rest = args.filter((word) => !RUNNER_WORDS.test(word))
    return startsAries(scriptOf(folder, rest[0] ?? '') ?? rest, folder, depth + 1)
  })
}

/** For a line such as `npm start`: the script, which names the program. */
export function withScript(line: string, folder: string): string {
  const [program = '', ...args] = wordsOf(line)
  const name = RUNNERS.includes(program) && args.find((word) => !RUNNER_WORDS.test(word))
  return `${line} ${(name && scriptOf(folder, name)) || ''}`
}

function scriptOf(folder: string, name: string): string | undefined {
  try {
    const script = JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')).scripts[name]
    return typeof script === 'string' ? script : undefined
  } catch {
    return undefined
  }
}
