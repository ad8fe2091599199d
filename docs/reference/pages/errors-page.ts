import { ERRORS } from '../../../src/base/errors.ts'
import { code, page, withLinks } from './markdown.ts'

const BODY =
  '{ "error": { "code": "ARIES_E_…", "message": "what and where", "todo": "what to do" } }'
/** Advice that the introduction gives once. */
const USUAL = new RegExp(
  [
    'The message gives the reason\\.',
    'Do what the message says, and run the command again\\.',
    'Fix what the message names, and run the command again\\.',
    'Remove that cause, then try again\\.',
    'Correct the request\\.',
    '(Try again|Retry) after `Retry-After`\\.',
    'Try again later \\(over HTTP, after `Retry-After`\\)\\.',
  ].join('|'),
  'g',
)

/** Generates `docs/reference/errors.md`: every code with its status, meaning and remedy. */
export function errorsPage(): string {
  const items = Object.entries(ERRORS).map(([name, { status, means, todo }]) => {
    const advice = todo.replaceAll(USUAL, '').replace('The message gives the reason; see', 'See')
    return `- **\`${name}\`** (${status}): ${withLinks(`${means} ${advice.trim()}`.trim())}`
  })
  return page('Errors', [
    'Every error that Aries returns on purpose has one of these codes. Over HTTP the response has the status in parentheses, and this body:',
    code(BODY, 'json'),
    'Fix the cause that the message names, and try again. If the response has `Retry-After`, wait that long.',
    'On the command line, `ARIES_E_CONFIG` and `ARIES_E_PORT_IN_USE` exit with code 78; `ARIES_E_USAGE`, `ARIES_E_BAD_REQUEST` and `ARIES_E_JOB_TOO_LARGE` with 2; all others with 1.',
    items.join('\n'),
  ])
}
