/**
 * Common YAML mistakes, with messages that say what to write instead. One mistake can cause many
 * parser errors, or none and an unintended text. Messages never quote a value, which may be a
 * secret.
 */
import { type Document, isCollection, isScalar, Scalar, visit, type YAMLError } from 'yaml'

export interface Mistake {
  readonly offset: number
  readonly words: string
}

const SLASHES = 'has a comment that begins with `/`; use `#`'
const CURLY = `has curly quotes; write ' or "`

const FENCE = 'is a line of Markdown; remove it'

/** Mistakes to look for on a line where the parser failed, or that became a text instead of keys. */
const LINES: readonly (readonly [RegExp, string])[] = [
  [/^ *\t/, 'has a tab before its text; write spaces'],
  [/[\u00a0\u2000-\u200b\u202f\u3000]/, 'has a special space character; use an ordinary space'],
  [/^\s*[•·–—−]\s/, 'has a wrong character instead of `- `, which begins a list entry'],
  [/^\s*-[^\s-]/, 'needs a space after its `-`'],
  [/^\s*(?:- +|\{ *)?[A-Za-z_][\w-]*:(?![\s/\\]|$)/, 'needs a space after its colon'],
  [/^\s*(?:- +)?[A-Za-z_][\w-]*：/, 'has a full-width colon; write `: `'],
  [/^\s*(?:- +)?[A-Za-z_][\w.-]*\s*=/, 'has a `=`; write `: `'],
  // Not a path: `/*` at the end of a value.
  [/^\s*\/[/*]|\s\/(?:\/|\*(?!\s*(?:[,}\]#]|$)))/, SLASHES],
  [/[“”„‘’‚«»]/, CURLY],
]

export function lineMistake(line: string): string | undefined {
  return LINES.find(([pattern]) => pattern.test(line))?.[1]
}

/** The first mistake, because later errors usually follow from it; or all duplicate keys. */
export function parseMistakes(doc: Document.Parsed, text: string): Mistake[] {
  const errors = [...doc.errors, ...doc.warnings].toSorted((a, b) => a.pos[0] - b.pos[0])
  const others = errors.filter(({ code }) => code !== 'DUPLICATE_KEY')
  const fence = text.search(/^(?:```|~~~)/m)
  if (others.length > 0 && fence >= 0) return [{ offset: fence, words: FENCE }]
  if (others.length > 0) return [explain(others, doc, text)]
  return errors.map(({ pos: [offset] }) => {
    const name = /^[\w.-]+/.exec(text.slice(offset, offset + 80))?.[0]
    const words = `${name ? `\`${name}\`` : 'a key'} is there twice; begin list entries with \`- \``
    return { offset, words }
  })
}

function explain(errors: readonly YAMLError[], doc: Document.Parsed, text: string): Mistake {
  const { code, message, pos } = errors[0]!
  const offset = pos[0]
  const at = (words: string, where = offset): Mistake => ({ offset: where, words })
  const sign = text.charAt(offset)
  switch (code) {
    case 'TAB_AS_INDENT':
      return at('has a tab before its text; write spaces')
    case 'BAD_SCALAR_START':
      if (text.startsWith('```', offset)) return at(FENCE)
      return at(`put a text that begins with \`${sign}\` in quotes`)
    case 'BAD_ALIAS':
    case 'TAG_RESOLVE_FAILED':
      return at(`put a text that begins with \`${sign}\` in quotes`)
    case 'BAD_DQ_ESCAPE':
      return at(BACKSLASH)
    case 'MULTIPLE_DOCS':
      return at('a second document begins here, but a file can have only one: remove the `---`')
    case 'BLOCK_IN_FLOW':
      return at('a comma is missing before this entry, or a text that contains `: ` needs quotes')
  }
  // A cron expression such as `*/5 * * * *`.
  if (message.startsWith('Unexpected alias')) {
    const star = text.indexOf('*', text.lastIndexOf(':', offset))
    return at('put a text that begins with `*` in quotes', star)
  }
  const open = message.startsWith('Missing closing') ? lastQuoted(doc) : undefined
  if (open !== undefined) return at('the quote that begins here is not closed', open)
  const start = text.lastIndexOf('\n', offset - 1) + 1
  const line = lineAt(text, start)
  const shown = lineMistake(line)
  if (shown !== undefined) return at(shown, start + line.search(/\S|$/))
  const bracket = /^Flow (?:map|sequence)/.test(message) ? unclosed(doc, text) : undefined
  if (bracket !== undefined) return at(`the \`${text.charAt(bracket)}\` is not closed`, bracket)
  const block = /:\s+([|>])/.exec(line)?.[1]
  if (block !== undefined) return at(`put a text that begins with \`${block}\` in quotes`)
  if (code === 'BAD_INDENT' && /^\s*\{/.test(line)) return at('needs `- ` to be an entry of a list')
  if (code === 'BAD_INDENT') {
    return at('is not indented like the other entries; use the same number of spaces')
  }
  if (errors.some((each) => each.code === 'MULTILINE_IMPLICIT_KEY')) {
    const next = start + line.length + 1
    return at(
      'is indented deeper than the line before it, which already has a value',
      next + lineAt(text, next).search(/\S|$/),
    )
  }
  if (code === 'BLOCK_AS_IMPLICIT_KEY') return at('put a text that contains `: ` in quotes')
  if (message.startsWith('Implicit map keys')) return at('needs a colon and a value')
  if (message.startsWith('Unexpected') && /["']$/.test(text.slice(0, offset).trimEnd())) {
    return at(`follows the end of a quoted text; within '…' write a quote as ''`)
  }
  // The parser's message may quote the source after a colon.
  return at(message.replace(/[:;] ["']?.*$/s, ''))
}

const BACKSLASH = `has a backslash in "…", where it is an escape character; write '…', or a path with /`

function lineAt(text: string, start: number): string {
  const end = text.indexOf('\n', start)
  return text.slice(start, end < 0 ? undefined : end)
}

function lastQuoted(doc: Document.Parsed): number | undefined {
  let found: number | undefined
  visit(doc, {
    Scalar: (_key, { type, range }) => {
      if (type?.startsWith('QUOTE') && range) found = range[0]
    },
  })
  return found
}

function unclosed(doc: Document.Parsed, text: string): number | undefined {
  let found: number | undefined
  visit(doc, {
    Collection: (_key, { flow, range }) => {
      if (flow && range && !/[\]}]/.test(text.charAt(range[1] - 1))) found = range[0]
    },
  })
  return found
}

/** Valid YAML that is probably a mistake. */
export function oddities(doc: Document.Parsed, text: string): Mistake[] {
  const found: Mistake[] = []
  const used = new Set<string>()
  visit(doc, { Alias: (_key, { source }) => void used.add(source) })
  const add = (offset: number | undefined, words: string): void => {
    found.push({ offset: offset ?? 0, words })
  }
  visit(doc, {
    Pair: (index, { key, value }) => {
      if (isCollection(key)) {
        add(key.range?.[0], 'put a text that begins with `{` or `[` in quotes')
        return visit.SKIP
      }
      // The body of a response and a regular expression may contain any characters.
      if (isScalar(key) && (key.value === 'body' || key.value === 'regex')) return visit.SKIP
      if (!isScalar(key) || key.type !== Scalar.PLAIN || !key.range) return undefined
      const [start, end] = key.range
      const source = text.slice(start, end)
      const isAlone = value === null || (isScalar(value) && value.value === null)
      // The rest of a text such as `public, max-age=60` between braces.
      if (isAlone && source.includes('=') && Number(index) > 0) {
        add(start, 'needs a colon and a value; put a text that contains a comma in quotes')
        return visit.BREAK
      }
      const shown =
        isAlone && /^[A-Za-z]\w*:\S/.test(source)
          ? 'needs a space after its colon'
          : /^(?:\/[/*]|-\S|[^\w$-]\s|[\u00a0“‘„«])/.test(source) && lineMistake(source)
      if (shown) add(start, shown)
      return shown ? visit.SKIP : undefined
    },
    Scalar: (_key, { type, range, value, anchor }) => {
      const source = range ? text.slice(range[0], range[1]) : ''
      if (type === Scalar.QUOTE_DOUBLE && /^"(?:[A-Za-z]:|\.{1,2}|\\)\\(?!\\)/.test(source)) {
        add(range?.[0], BACKSLASH)
      } else if (value === null && anchor !== undefined && !used.has(anchor)) {
        add(text.lastIndexOf('&', range?.[0]), 'put a text that begins with `&` in quotes')
      } else if (type === Scalar.PLAIN && /^[“”„‘’‚«]/.test(source)) {
        add(range?.[0], CURLY)
      } else if (type === Scalar.PLAIN && /\s\/\/(?:\s|$)/.test(source)) {
        add(range?.[0], SLASHES)
      }
    },
  })
  return found
}
