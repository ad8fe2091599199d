/** `aries hash-password`: prints what `auth.basic.users` of a route needs. */
import { AriesError } from '../base/errors.ts'
import { hashPassword } from '../base/passwords.ts'
import { askSecret } from '../base/secret-prompt.ts'
import { textOf } from '../base/text.ts'
import { print } from './terminal/output.ts'

export async function printPasswordHash(): Promise<void> {
  const password = process.stdin.isTTY ? await typed() : await firstLine()
  if (password === '') throw new AriesError('ARIES_E_USAGE', 'the password is empty')
  print(await hashPassword(password))
}

/** Asks twice, because the password does not appear on the terminal. */
async function typed(): Promise<string> {
  const password = await askSecret('Password: ')
  if ((await askSecret('Again: ')) === password) return password
  throw new AriesError('ARIES_E_USAGE', 'the two passwords differ')
}

async function firstLine(): Promise<string> {
  const pieces: Buffer[] = []
  for await (const piece of process.stdin) {
    pieces.push(piece)
    if (piece.includes('\n')) break
  }
  return textOf(Buffer.concat(pieces), 'the standard input').split(/\r?\n/, 1)[0]!
}
