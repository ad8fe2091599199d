/**
 * The file of `aries backup`: a line of JSON, then a .tar.gz that is encrypted with a passphrase, in the format of age.
 * Only machines encrypt and decrypt it, so the cluster key is on no other computer in the clear.
 */
import { createReadStream } from 'node:fs'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { Decrypter, Encrypter } from 'age-encryption'
import { z } from 'zod'
import { AriesError } from '../../base/errors.ts'
import { reasonOf } from '../../base/files.ts'
import { parseJson } from '../../base/json.ts'
import { readSecret } from '../terminal/secret.ts'

/** scrypt then takes 128 MiB, which a small machine can spare beside its site. */
const WORK_FACTOR = 17
/** Enough for the line and the header of age. */
const START_BYTES = 4096

const headSchema = z.object({
  ariesBackup: z.literal(1),
  cluster: z.string(),
  version: z.string(),
  arch: z.string(),
  takenAt: z.iso.datetime(),
  release: z.string(),
  /** False if the store is a server of the user. */
  hasStore: z.boolean(),
})
export type Head = z.output<typeof headSchema>

export async function* encrypted(head: Head, archive: Readable, passphrase: string) {
  const encrypter = new Encrypter()
  encrypter.setPassphrase(passphrase)
  encrypter.setScryptWorkFactor(WORK_FACTOR)
  yield `${JSON.stringify(head)}\n`
  yield* await encrypter.encrypt(ReadableStream.from<Uint8Array>(archive))
}

/** The archive. It may turn out to be damaged at its very end. */
export async function* decrypted(file: AsyncIterable<Buffer>, passphrase: string) {
  try {
    const { rest } = await splitLine(file)
    yield* await decrypterOf(passphrase).decrypt(ReadableStream.from<Uint8Array>(rest))
  } catch (cause) {
    const words = 'the backup is incomplete or damaged; restore another copy, or an earlier backup'
    throw new AriesError('ARIES_E_CHECKPOINT', words, { cause })
  }
}

function decrypterOf(passphrase: string): Decrypter {
  const decrypter = new Decrypter()
  decrypter.addPassphrase(passphrase)
  return decrypter
}

/** For `aries setup --restore`. */
export async function openBackup(file: string) {
  const start = await buffer(createReadStream(file, { end: START_BYTES })).catch((error) => {
    throw new AriesError('ARIES_E_FILE', `${file}: ${reasonOf(error)}`)
  })
  const end = start.indexOf('\n')
  const { data: head } = headSchema.safeParse(parseJson(start.toString('utf8', 0, end)))
  if (!head) throw new AriesError('ARIES_E_CHECKPOINT', `${file} is not a file of \`aries backup\``)
  return {
    ...head,
    /** Asks for the passphrase, and checks it. Resolves with the input for `aries backup-here restore`. */
    async unlock(): Promise<Readable> {
      const passphrase = await readSecret('passphrase')
      await decrypterOf(passphrase)
        .decryptHeader(start.subarray(end + 1))
        .catch(() => {
          throw new AriesError('ARIES_E_CHECKPOINT', `that passphrase does not open ${file}`)
        })
      async function* input(): AsyncGenerator<string | Buffer> {
        yield `${passphrase}\n`
        yield* createReadStream(file)
      }
      return Readable.from(input())
    },
  }
}

/** The first line without its end, and all that follows it. */
export async function splitLine(
  input: AsyncIterable<Buffer>,
): Promise<{ line: string; rest: AsyncGenerator<Buffer> }> {
  const pieces = input[Symbol.asyncIterator]()
  let start = Buffer.alloc(0)
  while (!start.includes('\n')) {
    const { value, done } = await pieces.next()
    if (done) break
    start = Buffer.concat([start, value])
  }
  async function* rest(): AsyncGenerator<Buffer> {
    yield start.subarray(end + 1)
    yield* { [Symbol.asyncIterator]: () => pieces }
  }
  const end = start.includes('\n') ? start.indexOf('\n') : start.length
  return { line: start.toString('utf8', 0, end), rest: rest() }
}
