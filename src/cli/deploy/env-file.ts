/** Reads a `.env` file, or the output of `heroku config -s`. A line that dotenv would skip or cut is an error. No message has a value. */
import { legacyHookDecode } from '@exodus/bytes/encoding-lite.js'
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
  /^(\w+)=(?:([^\s"#!$&'()*,:;<=>?@[\\\]^`{|}]*)|'((?:[^'\\]|\\\\)*)'|"(?=.*(?:'|\\n))((?:[^"\\$`!]|\\["\\$`!n])*)")$/s
/** dotenv keeps the backslash of all escapes but that of a line break. */
const ESCAPE = /\\[^n]/

interface Variables {
  readonly values: Map<string, string>
  readonly remarks: string[]
}

/** Throws `ARIES_E_USAGE`. */
export function readEnvFile(bytes: Uint8Array, file: string): Variables {
  // Heroku prints a carriage return of a value as it is, and `decodeText` would end the line there.
  const text = legacyHookDecode(bytes)
  return ofHeroku(text) ?? ofDotenv(decodeText(bytes).replaceAll('\r\n', '\n'), file)
}

/** Undefined: Heroku has not written all lines. */
function ofHeroku(text: string): Variables | undefined {
  const { values, remarks }: Variables = { values: new Map(), remarks: [] }
  for (const line of text.split(/\r?\n/).filter((each) => !/^(?:#.*)?$/.test(each))) {
    const [, name, bare, single, double] = OF_HEROKU.exec(line) ?? []
    if (name === undefined || isGarbled(line)) return undefined
    const value = bare ?? single ?? double!
    values.set(
      name,
      value.replace(/\\(.)/g, (_, sign: string) => (sign === 'n' ? '\n' : sign)),
    )
    if (ESCAPE.test(value))
      remarks.push(`${name}: its backslashes are read as the escapes of \`heroku config -s\``)
  }
  return { values, remarks }
}

function ofDotenv(text: string, file: string): Variables {
  const { values, remarks }: Variables = { values: new Map(), remarks: [] }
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
    const value = Object.values(parse(match[0]))[0] ?? ''
    if (isGarbled(value)) refuse(`the value of ${name} is not UTF-8; save the file as UTF-8`)
    values.set(name, value)
    if (ofHeroku(match[0])?.remarks.length)
      remarks.push(
        `warning: ${name} is read as dotenv reads it, with its backslashes; if the line is from \`heroku config -s\`, import that output by itself`,
      )
    else if (/\$\{\w+/.test(value))
      remarks.push(`warning: ${name} has \`$\{…}\`, which stays as it is written`)
  }
  return { values, remarks }
}
