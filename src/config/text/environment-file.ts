/** The syntax of `EnvironmentFile=` in systemd.exec(5). Both read the same file, and must get the same values. */

const NAME = /^[A-Za-z_]\w*$/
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
    if (quoted === undefined || !NAME.test(name.trimEnd())) continue
    values[name.trimEnd()] = withoutQuotes(quoted) + withoutEscapes(plain)
  }
  return values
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
