/** Reads the pages of the manual. */
import { readFileSync } from 'node:fs'
import { join } from 'node:path'

export const ROOT = join(import.meta.dirname, '../..')
export const FENCED = /^```(\w*)\n(.*?)^```/gms

export const read = (file: string): string => readFileSync(join(ROOT, file), 'utf8')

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
