/**
 * Finds plain texts that each match of a regular expression contains. A search for them is far cheaper than RE2, and
 * rules out most requests. Whatever is not understood here counts as any text, so no match is lost. Pure.
 */

/** A match contains one of these, in any case. */
export type Literals = readonly string[]

const FLAGS = /^\(\?[\w-]*\)$/
const REPEAT = /^(?:[*+?]|\{\d+(?:,\d*)?\})$/
const LITERAL = /^(?:[\w /~@:;,=&%#!'"<>-]|\\[ -/:-@[-`{-~])$/
const TOKENS = new RegExp(
  [
    /\\(?:[pPx]\{[^}]*\}|[pP].|x..|\d+|.)/,
    /\[\^?\]?(?:\[:\^?\w+:\]|\\.|[^\]])*\]/,
    /\(\?(?:P?<\w+>|[\w-]*[:)])/,
    /\{\d+(?:,\d*)?\}|./,
  ]
    .map(({ source }) => source)
    .join('|'),
  'gs',
)

/** All of the results apply; the most selective comes first. `source`: valid for RE2. */
export function requiredLiterals(source: string): Literals[] {
  // In these, brackets may be plain characters.
  if (source.includes('\\Q') || source.includes('-[:')) return []
  return readGroup((source.match(TOKENS) ?? []).filter((token) => !FLAGS.test(token)).reverse())
}

/** It has no repetition, so it cannot backtrack. With `u`, it folds case as RE2 does. */
export function searchFor(literals: Literals): RegExp {
  const escaped = Array.from(new Set(literals), (text) => RegExp.escape(text))
  return new RegExp(escaped.join('|'), 'iu')
}

/** `tokens`: the next one is the last. */
function readGroup(tokens: string[]): Literals[] {
  const branches = [readBranch(tokens)]
  while (tokens.pop() === '|') branches.push(readBranch(tokens))
  if (branches.length === 1) return branches[0]!
  return branches.some(({ length }) => length === 0) ? [] : [branches.flatMap(([best]) => best!)]
}

function readBranch(tokens: string[]): Literals[] {
  const required: Literals[] = []
  let text = ''
  while (!['|', ')', undefined].includes(tokens.at(-1))) {
    const token = tokens.pop()!
    const inner = token.startsWith('(') ? readGroup(tokens) : []
    let repeat = ''
    while (REPEAT.test(tokens.at(-1) ?? '')) repeat += tokens.pop()!
    if (repeat === '' && LITERAL.test(token)) text += token.at(-1)!
    else {
      required.push([text], ...(repeat === '' || repeat === '+' ? inner : []))
      text = ''
    }
  }
  return [...required, [text]]
    .filter((each) => shortest(each) > 0)
    .sort((a, b) => shortest(b) - shortest(a))
}

function shortest(literals: Literals): number {
  return Math.min(...literals.map(({ length }) => length))
}
