/** Recognizes the files with secrets that stay out of every release, by their names and by their contents. */
import { KEY_CHARACTERS_MIN } from '../../base/keys.ts'
import { isOwn } from './project-settings.ts'

const SECRETS_NAME = /(?:^|\/)(?:\.env[^/]*|\.dev\.vars[^/]*|\.npmrc|\.ssh)$/i
const KEY_NAME = /^(?!.*node_modules\/).*\.(?:key|p12|pfx)$/is
/** A text that only names the first line, or shortens the second, has no key. */
const PRIVATE_KEY =
  /^-----BEGIN [A-Z ]*PRIVATE KEY-----\s+(?:[\w-]+: .*\s+){0,4}[A-Za-z\d+/=]{4,}[ \t]*[\r\n]/m
/** The file with the variables of a cluster, which may be another one than that of the push. */
const KEY_VARIABLES = [
  /^(?:export )?ARIES_CLUSTER_KEY=["']?(?!<)[^\s$"']{16}/m,
  // With blanks, the line may be code, so its value has to look like a key.
  /^[ \t]*(?:export[ \t]+)?ARIES_CLUSTER_KEY[ \t]*=[ \t]*(?:["'][\w+/=-]{16,}["']|[A-Za-z\d+/-]{16,}=*\s)/m,
]
const HINTS = ['PRIVATE KEY-----', 'ARIES_CLUSTER_KEY'].flatMap(encodingsOf)
const CODE = /\.[cm]?[jt]sx?$/i
/** The first bytes of ELF and WebAssembly. */
const PROGRAMS = ['7f454c46', '0061736d']
const BYTE_ORDER_MARK = /\xef\xbb\xbf|\xff\xfe|\xfe\xff/g
/** A secret may lie across two chunks of a file. */
const OVERLAP_BYTES = 4_096

/** Why a file or folder of this name stays out. */
export function secretByName(path: string): string | undefined {
  if (SECRETS_NAME.test(path)) return 'secrets'
  return KEY_NAME.test(path) ? 'a key' : undefined
}

export class KeySearch {
  readonly #clusterKeys: readonly Buffer[]

  constructor(clusterKeys: readonly string[]) {
    this.#clusterKeys = clusterKeys
      .map((key) => (key.trim().length < KEY_CHARACTERS_MIN ? key : key.trim()))
      .filter((key) => key.length >= KEY_CHARACTERS_MIN)
      .flatMap(encodingsOf)
  }

  /** Returns a function that takes the chunks of the file in their order, and says whether the file has a key. */
  inFile(path: string): (chunk: Buffer, isLast: boolean) => boolean {
    // Packages, code and programs have keys for their own tests.
    let mayHaveExamples = !isOwn(path) || CODE.test(path)
    let end = Buffer.alloc(0)
    return (chunk, isLast) => {
      const before = end
      const isFirst = before.length === 0
      mayHaveExamples ||= isFirst && PROGRAMS.includes(chunk.toString('hex', 0, 4))
      if (!isLast) end = Buffer.from(chunk.subarray(-OVERLAP_BYTES))
      const seam = isFirst ? before : Buffer.concat([before, chunk.subarray(0, OVERLAP_BYTES)])
      const has = (bytes: Buffer): boolean => chunk.includes(bytes) || seam.includes(bytes)
      if (this.#clusterKeys.some(has)) return true
      if (mayHaveExamples || !HINTS.some(has)) return false
      const bytes = Buffer.concat([before, chunk])
      // Without its zero bytes, UTF-16 reads like ASCII, also where a shell has appended it to UTF-8.
      const ascii = bytes.toString('latin1').replaceAll('\0', '').replace(BYTE_ORDER_MARK, '\n')
      // A later chunk begins in the middle of a line.
      const text = `${isFirst ? '' : '…'}${ascii}${isLast ? '\n' : ''}`
      return [PRIVATE_KEY, ...KEY_VARIABLES].some((pattern) => pattern.test(text))
    }
  }
}

/** The encodings of `base/text.ts`. */
function encodingsOf(text: string): Buffer[] {
  return [Buffer.from(text), Buffer.from(text, 'utf16le'), Buffer.from(text, 'utf16le').swap16()]
}
