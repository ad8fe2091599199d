/** Reads a `.env` file, or the output of `heroku config -s`. A line that dotenv would skip or cut is an error. No message has a value. */
import { parse } from 'dotenv'
import { AriesError } from '../../base/errors.ts'
import { decodeText, isGarbled } from '../../base/text.ts'

const QUOTED = ["'", '"', '`']
  .map((quote) => `${quote}(?:\\\\${quote}|[^${quote}])*${quote}`)
  .join('|')
/** An assignment, a comment or an empty line. */
const ENTRY = new RegExp(
  `[ \\t]*(?:(?:export[ \\t]+)?(?<name>[\\w.-]+)[ \\t]*=[ \\t]*(?:${QUOTED}|(?<plain>(?![ \\t'"\`])[^#\\n]*)))?[ \\t]*(?<comment>#.*)?(?:\\n|$)`,
  'y',
)
/** Heroku writes a value bare, in single quotes, or in double quotes if it has a single quote or a line break. */
const OF_HEROKU =
  /^\w+=(?:([^\s"#!$&'()*,:;<=>?@[\\\]^`{|}]*)|'((?:[^'\\\n]|\\\\)*)'|"(?=.*(?:'|\\n))((?:[^"\\$`!\n]|\\["\\$`!n])*)")\n?$/

interface Entry {
  readonly name: string
  readonly value: string
  /** Undefined: Heroku has not written the line. */
  readonly ofHeroku: string | undefined
}

/** Throws `ARIES_E_USAGE`. */
export function readEnvFile(
  bytes: Uint8Array,
  file: string,
): { values: Map<string, string>; remarks: string[] } {
  const entries = entriesOf(decodeText(bytes).replaceAll('\r\n', '\n'), file)
  const isOfHeroku = entries.every(({ ofHeroku }) => ofHeroku !== undefined)
  const remarks = entries.flatMap(({ name, value, ofHeroku = value }) => {
    if (ofHeroku !== value)
      return isOfHeroku
        ? `${name}: its backslashes are read as the escapes of \`heroku config -s\``
        : `warning: ${name} is read as dotenv reads it, with its backslashes; if the line is from \`heroku config -s\`, import that output by itself`
    const refers = !isOfHeroku && /\$\{\w+/.test(value)
    return refers ? `warning: ${name} has \`$\{…}\`, which stays as it is written` : []
  })
  return {
    values: new Map(
      entries.map(({ name, value, ofHeroku }) => [name, isOfHeroku ? ofHeroku! : value]),
    ),
    remarks,
  }
}

function entriesOf(text: string, file: string): Entry[] {
  const entries: Entry[] = []
  let at = 0
  const refuse = (why: string): never => {
    throw new AriesError(
      'ARIES_E_USAGE',
      `${file}:${text.slice(0, at).split('\n').length}: ${why}; nothing is imported`,
    )
  }
  for (; at < text.length; at = ENTRY.lastIndex) {
    ENTRY.lastIndex = at
    const match =
      ENTRY.exec(text) ??
      refuse(
        'this is not NAME=value, or its quotes do not match; the file must be a `.env` file, or the output of `heroku config -s`',
      )
    const { name, plain, comment } = match.groups!
    if (name === undefined) continue
    if (
      plain !== undefined &&
      comment !== undefined &&
      !/\s$/.test(match[0].slice(0, match[0].indexOf('#')))
    )
      refuse(`the # in ${name} may begin a comment or belong to the value; put the value in quotes`)
    const [, bare, single, double] = OF_HEROKU.exec(match[0]) ?? []
    const ofHeroku =
      bare ??
      (single ?? double)?.replace(/\\(.)/g, (_, sign: string) => (sign === 'n' ? '\n' : sign))
    const value = Object.values(parse(match[0]))[0] ?? ''
    if (isGarbled(value)) refuse(`the value of ${name} is not UTF-8; save the file as UTF-8`)
    entries.push({ name, value, ofHeroku })
  }
  return entries
}
