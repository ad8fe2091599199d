/** The regular expressions of a configuration. RE2 matches in linear time, so no input makes one backtrack. */
import { createRequire } from 'node:module'
import type { Matcher, RE2JS } from 're2js'
import { limitError } from '../base/limits.ts'

const require = createRequire(import.meta.url)

const INSTRUCTIONS_MAX = 500
/**
 * Linear time can still be long: each character may take a step for each instruction, in each spelling of a path and
 * each line of a header. So an expression gets this many steps for one request.
 */
const STEPS_MAX = 1_000_000

let requestNumber = 0

/** Call it before the expressions are used for another request. */
export function renewRegexSteps(): void {
  requestNumber++
}

export class Regex {
  readonly compiled: RE2JS
  #requestNumber = -1
  #stepsLeft = 0

  /** Throws if `source` is not valid. The first one loads the engine. */
  constructor(source: string, ignoresCase = false) {
    const { RE2JS: engine } = require('re2js') as { RE2JS: typeof RE2JS }
    // An encoded line break must not hide the rest of a path from `.*`.
    this.compiled = engine.compile(
      source,
      engine.DOTALL | (ignoresCase ? engine.CASE_INSENSITIVE : 0),
    )
  }

  /** Returns the first match. Throws `ARIES_E_HEAD_TOO_LARGE` when the request has used up its steps. */
  find(text: string): Matcher | undefined {
    if (this.#requestNumber !== requestNumber) this.#stepsLeft = STEPS_MAX
    this.#requestNumber = requestNumber
    this.#stepsLeft -= text.length * this.compiled.programSize()
    if (this.#stepsLeft < 0) {
      throw limitError(
        'fixed.regexSteps',
        'ARIES_E_HEAD_TOO_LARGE',
        'the path or a header is too long for a regular expression of the routes',
      )
    }
    // `test` would cache states, and clients could make it build thousands for each request.
    const matcher = this.compiled.matcher(text)
    return matcher.find() ? matcher : undefined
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
