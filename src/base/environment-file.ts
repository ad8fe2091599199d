/** The syntax of `EnvironmentFile=` in systemd.exec(5). Both read the same file, and must get the same values. Only Aries reads `export` lines. */
import { readFileSync } from 'node:fs'
import { cleanValue, decodeText } from './text.ts'

const NAME = /^(?:export[ \t]+)?([A-Za-z_]\w*)\s*$/
/** Several of these may follow each other. A quote that is never closed is text: with systemd, it swallows all later lines. */
const QUOTED = /[ \t]*(?:'([^']*)'|"((?:\\.|[^"\\])*)")/gs
/** The rest of the line. Quotes have no meaning in it, and a backslash at its end continues it. */
const PLAIN = /(?:\\.?|[^\\\r\n])*/s
/** A comment, an assignment, or a line without `=`. */
const ENTRY = new RegExp(
  `[#;][^\\r\\n]*|(?<name>[^ \\t\\r\\n][^=\\r\\n]*)(?:=(?<quoted>(?:${QUOTED.source})*)[ \\t]*(?<plain>${PLAIN.source}))?`,
  'gs',
)

export function valuesIn(text: string): Record<string, string> {
  const values: Record<string, string> = {}
  for (const { groups } of text.matchAll(ENTRY)) {
    const { name = '', quoted, plain = '' } = groups!
    const [, variable] = NAME.exec(name) ?? []
    if (quoted === undefined || variable === undefined) continue
    values[variable] = withoutQuotes(quoted) + withoutEscapes(plain)
  }
  return values
}

/** Whether the variable is set as in a script. systemd drops such a line. */
export function hasExportLine(text: string, name: string): boolean {
  return new RegExp(`^[ \\t]*export[ \\t]+${name}[ \\t]*=`, 'm').test(text)
}

/** In double quotes, a backslash stays unless a shell would remove it. */
function withoutQuotes(quoted: string): string {
  return quoted.replace(
    QUOTED,
    (_, single?: string, double?: string) => single ?? double!.replace(/\\(?:(["\\`$])|\n)/g, '$1'),
  )
}

/** Also removes the blanks at the end, unless they are escaped. */
function withoutEscapes(plain: string): string {
  return plain.replace(/\\(?:[\r\n]|(.)|$)|[ \t]+$/gs, '$1')
}

export const ENVIRONMENT_FILE = 'ARIES_ENVIRONMENT_FILE'
/** A variable, so that hosts inherit the names: hosts load no configuration. */
const FOLLOWED = 'ARIES_ENVIRONMENT_FOLLOWED'

/** Chooses the variables of `followedValues`, for this process and those that it starts. */
export function follow(names: readonly string[]): void {
  if (names.length > 0) process.env[FOLLOWED] = names.join()
}

/** Reads the values that the followed variables have in the file now. Empty if the file cannot be read. */
export function followedValues(): Record<string, string | undefined> {
  const { [ENVIRONMENT_FILE]: file, [FOLLOWED]: names } = process.env
  if (!file || !names) return {}
  try {
    const values = valuesIn(decodeText(readFileSync(file)))
    return Object.fromEntries(
      names.split(',').map((name) => [name, cleanValue(values[name] ?? '')]),
    )
  } catch {
    return {}
  }
}
