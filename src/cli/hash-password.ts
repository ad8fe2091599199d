/** `aries hash-password`: prints what `auth.basic.users` of a route needs. */
import { hashPassword } from '../base/passwords.ts'
import { print } from './terminal/output.ts'
import { readSecret } from './terminal/secret.ts'

export async function printPasswordHash(): Promise<void> {
  print(await hashPassword(await readSecret('password', { isNew: true })))
}
