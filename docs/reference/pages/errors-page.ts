import { ERRORS } from '../../../src/base/errors.ts'
import { code, markdownTable, page, withLinks } from './markdown.ts'

const BODY =
  '{ "error": { "code": "ARIES_E_…", "message": "what and where", "todo": "what to do" } }'

/** Generates `docs/reference/errors.md`: every code with its status, meaning and remedy. */
export function errorsPage(): string {
  return page('Errors', [
    'Every error that Aries returns on purpose has one of these codes. Over HTTP the response has the status from the table and this body:',
    code(BODY, 'json'),
    'On the command line, `ARIES_E_CONFIG` and `ARIES_E_PORT_IN_USE` exit with code 78; `ARIES_E_USAGE`, `ARIES_E_BAD_REQUEST` and `ARIES_E_JOB_TOO_LARGE` with 2; all others with 1.',
    markdownTable(
      ['code', 'status', 'means', 'what to do'],
      Object.entries(ERRORS).map(([name, { status, means, todo }]) => [
        `\`${name}\``,
        String(status),
        means,
        withLinks(
          todo
            .replace('The message gives the reason. ', '')
            .replace(/ The message gives the reason\.$/, ''),
        ),
      ]),
    ),
  ])
}
