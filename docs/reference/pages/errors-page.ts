import { ERRORS, type ErrorCode } from '../../../src/base/errors.ts'
import { code, page, withLinks } from './markdown.ts'

const BODY =
  '{ "error": { "code": "ARIES_E_…", "message": "what and where", "todo": "what to do" } }'
/** Their advice says no more than their meaning and the introduction. */
const OBVIOUS: readonly string[] = [
  'ARIES_E_USAGE',
  'ARIES_E_FILE',
  'ARIES_E_SETUP_REFUSED',
  'ARIES_E_BAD_REQUEST',
  'ARIES_E_HEAD_TOO_LARGE',
  'ARIES_E_URI_TOO_LONG',
  'ARIES_E_BODY_TOO_LARGE',
  'ARIES_E_REQUEST_TIMEOUT',
  'ARIES_E_TIMEOUT',
  'ARIES_E_OVERLOADED',
  'ARIES_E_ANSWER_TOO_LARGE',
  'ARIES_E_STATE_TOO_LARGE',
  'ARIES_E_CLASS_UNKNOWN',
  'ARIES_E_STORE',
  'ARIES_E_CHECKPOINT',
  'ARIES_E_NOT_REPLACED',
  'ARIES_E_MOVE_REFUSED',
  'ARIES_E_MOVE_ABORTED',
] satisfies ErrorCode[]
/** Sentences of advice that the introduction has, too. */
const USUAL = /The message gives the reason\. ?|(Try again|Retry) [^.]*`Retry-After`\)?\. ?/g

/** Generates `docs/reference/errors.md`: every code with its status, meaning and remedy. */
export function errorsPage(): string {
  const items = Object.entries(ERRORS).map(([name, { status, means, todo }]) => {
    const advice = OBVIOUS.includes(name)
      ? ''
      : todo.replaceAll(USUAL, '').replace('The message gives the reason; see', 'See')
    return `- **\`${name}\`** (${status}): ${withLinks(`${means} ${advice.trim()}`.trim())}`
  })
  return page('Errors', [
    'Every error that Aries returns on purpose has one of these codes. Over HTTP the response has the status in parentheses, and this body:',
    code(BODY, 'json'),
    'Fix the cause or raise the limit that the message names, and try again. If the response has `Retry-After`, wait that long.',
    'On the command line, `ARIES_E_CONFIG` and `ARIES_E_PORT_IN_USE` exit with code 78; `ARIES_E_USAGE`, `ARIES_E_BAD_REQUEST` and `ARIES_E_JOB_TOO_LARGE` with 2; all others with 1.',
    items.join('\n'),
  ])
}
