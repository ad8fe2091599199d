/** The regular expressions of a configuration. RE2 matches in linear time, so no input makes one backtrack. */
import { createRequire } from 'node:module'
import type { Matcher, RE2JS } from 're2js'
import { limitError } from '../base/limits.ts'
import { type Literals, requiredLiterals, searchFor } from './regex-literals.ts'

const require = createRequire(import.meta.url)

const INSTRUCTIONS_MAX = 4_000
/**
 * Linear time can still be long: each character may take a step for each instruction, in each spelling of a path and
 * each line of a header. So an expression gets this many steps for one request.
 */
const STEPS_MAX = 1_000_000
/**
 * The same for all expressions together. Steps are only an upper bound, and most expressions fail within a few
 * characters. So a request is refused only if its expressions have also taken `REQUEST_CPU_MS_MAX`.
 */
const REQUEST_STEPS_MAX = 2 * STEPS_MAX
const REQUEST_CPU_MS_MAX = 100
/** Reading the CPU time is a system call, which ordinary requests are spared. */
const UNTIMED_STEPS = 100_000
/** Most searches for literals before an expression runs. */
const SEARCHES_MAX = 3
const PROGRAMS_MAX = 4_096

interface Program {
  readonly compiled: RE2JS
  readonly literals: readonly Literals[]
  readonly searches: readonly RegExp[]
}

/** Without it, each reload would stall the requests to compile all expressions again. */
const programs = new Map<string, Program>()

let requestNumber = 0
let requestSteps = 0
let requestCpuMs = 0

/** Call it before the expressions are used for another request. */
export function renewRegexSteps(): void {
  requestNumber++
  requestSteps = 0
  requestCpuMs = 0
}

/** Of this thread, so other work on a busy machine does not count. */
function cpuMs(): number {
  const { user, system } = process.threadCpuUsage()
  return (user + system) / 1_000
}

function compile(source: string, ignoresCase: boolean): Program {
  const { RE2JS: engine } = require('re2js') as { RE2JS: typeof RE2JS }
  // An encoded line break must not hide the rest of a path from `.*`.
  const compiled = engine.compile(
    source,
    engine.DOTALL | (ignoresCase ? engine.CASE_INSENSITIVE : 0),
  )
  const literals = requiredLiterals(source).slice(0, SEARCHES_MAX)
  return { compiled, literals, searches: literals.map(searchFor) }
}

export class Regex {
  readonly compiled: RE2JS
  readonly literals: Literals | undefined
  readonly #searches: readonly RegExp[]
  #requestNumber = -1
  #stepsLeft = 0

  /** Throws if `source` is not valid. The first one loads the engine. */
  constructor(source: string, ignoresCase = false) {
    const key = `${ignoresCase} ${source}`
    const program = programs.get(key) ?? compile(source, ignoresCase)
    if (programs.size >= PROGRAMS_MAX) programs.clear()
    programs.set(key, program)
    this.compiled = program.compiled
    this.literals = program.literals[0]
    this.#searches = program.searches
  }

  /** Returns the first match. Throws `ARIES_E_HEAD_TOO_LARGE` when the request has used up its steps. */
  find(text: string): Matcher | undefined {
    for (const search of this.#searches) if (!search.test(text)) return undefined
    if (this.#requestNumber !== requestNumber) this.#stepsLeft = STEPS_MAX
    this.#requestNumber = requestNumber
    const steps = text.length * this.compiled.programSize()
    this.#stepsLeft -= steps
    requestSteps += steps
    const isRequestSpent = requestSteps > REQUEST_STEPS_MAX && requestCpuMs > REQUEST_CPU_MS_MAX
    if (this.#stepsLeft < 0 || isRequestSpent) {
      throw limitError(
        'fixed.regexSteps',
        'ARIES_E_HEAD_TOO_LARGE',
        'the path or a header is too long for a regular expression of the routes',
      )
    }
    // `test` would cache states, and clients could make it build thousands for each request.
    const matcher = this.compiled.matcher(text)
    const startMs = requestSteps > UNTIMED_STEPS ? cpuMs() : undefined
    const isFound = matcher.find()
    if (startMs !== undefined) requestCpuMs += cpuMs() - startMs
    return isFound ? matcher : undefined
  }
}

/** Says why the expression cannot be used, and what to do. It is not quoted, because it may contain a secret. */
export function regexProblem(source: string): string | undefined {
  try {
    if (new Regex(source).compiled.programSize() <= INSTRUCTIONS_MAX) return undefined
    return `is too large (more than ${INSTRUCTIONS_MAX} instructions); split it, or write \`+\` for a large count`
  } catch (thrown) {
    if (/\(\?<?[=!]/.test(source)) {
      return 'has a lookahead or lookbehind, which RE2 cannot run; put a route for the exceptions before this one'
    }
    if (/\\[1-9k]/.test(source))
      return 'has a backreference, which RE2 cannot run; list the alternatives'
    const reason = (thrown as Error).message.replace(/^error parsing regexp: |: `.*$/gs, '')
    return `is not a regular expression (${reason}); use the syntax of RE2, in single quotes`
  }
}
