import { AriesError } from '../../base/errors.ts'
import { askSecret } from '../../base/secret-prompt.ts'
import { textOf } from '../../base/text.ts'

/** Asks at the terminal, or reads the first line of the standard input. A new one is typed twice, because it is not shown. */
export async function readSecret(noun: string, { isNew = false } = {}): Promise<string> {
  const { stdin } = process
  const secret = stdin.isTTY
    ? await askSecret(`${noun[0]!.toUpperCase()}${noun.slice(1)}: `)
    : await firstLine()
  if (secret === '') throw new AriesError('ARIES_E_USAGE', `the ${noun} is empty`)
  if (!stdin.isTTY || !isNew || (await askSecret('Again: ')) === secret) return secret
  throw new AriesError('ARIES_E_USAGE', `the two ${noun}s differ`)
}

async function firstLine(): Promise<string> {
  const pieces: Buffer[] = []
  for await (const piece of process.stdin) {
    pieces.push(piece)
    if (piece.includes('\n')) break
  }
  return textOf(Buffer.concat(pieces), 'the standard input').split(/\r?\n/, 1)[0]!
}
