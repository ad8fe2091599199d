/** Reads the pages of the manual. */
import { readFileSync } from 'node:fs'
import { join, resolve } from 'node:path'

export const ROOT = join(import.meta.dirname, '../..')
/** The checkout whose guides are tried. The promises name that of the last release. */
export const GUIDES_ROOT = process.argv[2] === '--guides-of' ? process.argv[3]! : ROOT
export const FENCED = /^```(\w*)\n(.*?)^```/gms

export const read = (file: string): string => readFileSync(resolve(ROOT, file), 'utf8')

export interface Block {
  readonly language: string
  readonly code: string
  /** The file that its first line names. */
  readonly file: string | undefined
}

export function blocksOf(page: string): Block[] {
  return Array.from(read(page).matchAll(FENCED), ([, language = '', code = '']) => {
    return { language, code, file: /^(?:\/\/|#) (\S+\.\w+)(?:, for \S+)?\n/.exec(code)?.[1] }
  })
}
