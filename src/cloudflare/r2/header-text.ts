/** Text in other scripts than ASCII, in the values of headers. */
import { isUtf8 } from 'node:buffer'

const WORD = /=\?utf-8\?([bq])\?([^?\s]*)\?=/gi

/** As RFC 2047 has it, which S3 and R2 use for metadata. */
export function encodedWord(text: string): string {
  return `=?UTF-8?B?${Buffer.from(text).toString('base64')}?=`
}

/** Decodes a value that consists of such words. S3 and R2 choose their own encoding and number of words. */
export function textOfWords(value: string): string {
  if (value.replace(WORD, '').trim() !== '') return value
  const words = Array.from(value.matchAll(WORD), ([, encoding, word]) => {
    if (encoding!.toLowerCase() === 'b') return Buffer.from(word!, 'base64')
    const bytes = word!
      .replaceAll('_', ' ')
      .replace(/=([\da-f]{2})/gi, (_, hex: string) => String.fromCharCode(Number.parseInt(hex, 16)))
    return Buffer.from(bytes, 'latin1')
  })
  return Buffer.concat(words).toString()
}

/** Node gives each byte of a header as a character, and Cloudflare reads them as UTF-8. A repeated header is a list. */
export function textOfBytes(field: string | readonly string[]): string {
  const value = String(field)
  const bytes = Buffer.from(value, 'latin1')
  return isUtf8(bytes) && bytes.toString('latin1') === value ? bytes.toString() : value
}
