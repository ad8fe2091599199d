/** Reads a Procfile, by the grammar of Dokku. Pure. */
import { AriesError } from '../base/errors.ts'
import { shellWord } from '../base/shell-word.ts'

export interface ProcessType {
  readonly line: number
  readonly name: string
  /** For `/bin/sh`. */
  readonly command: string
}

const SKIPPED = /^(?:$|#|\/\/)/
const ENTRY = /^(\w[\w-]{0,63})\s*:(?!\/\/)(.*)$/
const QUOTED = /\\.|'[^']*'|"(?:\\.|[^"\\])*"/g
const COMMENT = /\s(?:#|\/\/)/
/** Heroku and Dokku use bash. Debian's `/bin/sh` refuses these forms, or takes them for something else. */
const OF_BASH =
  /(?:^|[;&|(]|\b(?:then|do|else)\s)\s*(?:source|declare|shopt|pushd)\s|\[\[|&>|\|&|<<<|[<>]\(|\s==\s|pipefail|wait -n|\{\S*(?:,|\.\.)\S*\}/
/** The same within double quotes, too. */
const EXPANSION_OF_BASH = /\$\{(?:!|\w+(?:[/^,[]|:[\d ]))|\$RANDOM\b/

/** Throws `ARIES_E_CONFIG` with a line for each mistake. `file`: its name in messages. */
export function parseProcfile(text: string, file: string): ProcessType[] {
  const types = new Map<string, ProcessType>()
  const mistakes: string[] = []
  for (const [i, written] of text.split('\n').entries()) {
    if (SKIPPED.test(written.trim())) continue
    const line = i + 1
    const [, name, rest = ''] = ENTRY.exec(written.trim()) ?? []
    const command = rest.slice(0, COMMENT.exec(unquoted(rest))?.index).trim()
    const twin = name && types.get(name.toLowerCase())
    const add = (words: string) => mistakes.push(`${file}:${line}: ${words}`)
    if (name === undefined)
      add('write `name: command`, with a name of letters, digits, `_` and `-`')
    else if (twin) add(`${name} is in line ${twin.line}, too; remove or rename one of them`)
    else if (command === '') add(`${name} has no command; write it on the same line`)
    else if (/['"\\]/.test(unquoted(command)))
      add(`the command of ${name} ends in a quote or with \`\\\`; write all of it on one line`)
    else types.set(name.toLowerCase(), { line, name, command: forSh(withPlainSpaces(command)) })
  }
  if (mistakes.length > 0) throw new AriesError('ARIES_E_CONFIG', mistakes.join('\n'))
  return [...types.values()]
}

/** Hides what is quoted or escaped, and keeps the length. */
function unquoted(command: string): string {
  return command.replace(QUOTED, (part) => '_'.repeat(part.length))
}

/** A line from a web page has no-break spaces, at which a shell does not split. */
function withPlainSpaces(command: string): string {
  const bare = unquoted(command)
  return command.replace(/\p{Zs}/gu, (space, at: number) => (bare[at] === space ? ' ' : space))
}

function forSh(command: string): string {
  const needsBash = OF_BASH.test(unquoted(command)) || EXPANSION_OF_BASH.test(command)
  return needsBash ? `bash -c ${shellWord(command)}` : command
}
