import type { z } from 'zod'
import { isPasswordHash } from '../../base/passwords.ts'
import type { Values } from '../option.ts'
import type { RequestHead } from '../request.ts'
import { clientNetwork } from '../request-key.ts'
import type { Verdict } from '../step.ts'
import { type Auth, headerText, loginRequired, loginValues, PASSED } from './login.ts'
import type { PasswordChecks } from './password-checks.ts'

export function basicSchema(values: Values) {
  const { z, text } = values
  const { passedName } = loginValues(values)
  return z
    .strictObject({
      users: z
        .record(
          z
            .string()
            .regex(/^[^:\p{Cc}]{1,255}$/u, 'is not a valid user name: it must not contain `:`'),
          z
            .string()
            .refine(
              isPasswordHash,
              'must be a hash from `aries hash-password`; other kinds are not supported, except bcrypt (`htpasswd -B`)',
            ),
        )
        .refine((users) => Object.keys(users).length > 0, 'needs a user')
        .optional()
        .describe('User names, with password hashes from `aries hash-password` or `htpasswd -B`.'),
      file: text
        .optional()
        .describe(
          'File with further users, relative to this file, as `htpasswd -B` writes it. Every member needs it, and reloads it when it changes.',
        ),
      realm: z
        .string()
        .regex(/^[ !#-[\]-~]{1,100}$/, 'must be printable ASCII without `"` and `\\`')
        .default('Login')
        .describe('Text that browsers may show when they ask for the password.'),
      userHeader: passedName
        .optional()
        .describe('Request header that tells the target the user name.'),
    })
    .refine(({ users, file }) => (users ?? file) !== undefined, 'needs `users` or `file`')
}

type BasicConfig = z.output<ReturnType<typeof basicSchema>>

interface Login {
  readonly user: string
  readonly password: string
}

/** HTTP Basic (RFC 7617). */
export class BasicAuth implements Auth {
  readonly #passwords: PasswordChecks
  readonly #config: BasicConfig
  readonly #hashes: ReadonlyMap<string, string>
  /** Compared for unknown users, so that the response time does not reveal which users exist. */
  readonly #anyHash: string

  constructor(passwords: PasswordChecks, config: BasicConfig) {
    this.#passwords = passwords
    this.#config = config
    this.#hashes = new Map(Object.entries(config.users ?? {}))
    this.#anyHash = this.#hashes.values().next().value ?? ''
  }

  check(head: RequestHead): Verdict | Promise<Verdict> {
    const login = loginIn(head.header('authorization'))
    if (login === undefined) return this.#refuse('the request has no user name and password')
    const hash = this.#hashes.get(login.user)
    const client = clientNetwork(head.remoteAddress)
    const isRight = this.#passwords.check(login.password, hash ?? this.#anyHash, client)
    const isKnown = hash !== undefined
    if (typeof isRight === 'boolean') return this.#decide(head, login, isRight && isKnown)
    return isRight.then((right) => this.#decide(head, login, right && isKnown))
  }

  #decide(head: RequestHead, { user }: Login, mayPass: boolean): Verdict {
    if (!mayPass) return this.#refuse('the user name or the password is wrong')
    // Another route may have another user of this name.
    head.login = { user: `basic ${user}`, credentials: this.#hashes.get(user)! }
    // The target must not receive the password.
    head.setHeader('Authorization', undefined)
    const { userHeader } = this.#config
    if (userHeader !== undefined) head.setHeader(userHeader, headerText(user))
    return PASSED
  }

  #refuse(why: string): Verdict {
    const challenge = `Basic realm="${this.#config.realm}", charset="UTF-8"`
    return loginRequired(challenge, why)
  }
}

function loginIn(authorization: string | undefined): Login | undefined {
  const encoded = /^basic +([A-Za-z0-9+/=_-]{1,4096})$/i.exec(authorization ?? '')?.[1]
  const text = Buffer.from(encoded ?? '', 'base64').toString()
  const colon = text.indexOf(':')
  if (colon < 0) return undefined
  return { user: text.slice(0, colon), password: text.slice(colon + 1) }
}
