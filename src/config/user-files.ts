/** Reads the users of Basic authentication from files in the format of `htpasswd`. */
import { dirname, resolve } from 'node:path'
import { fileFingerprint } from '../base/files.ts'
import { isPasswordHash } from '../base/passwords.ts'
import { readText } from '../base/text.ts'
import type { ConfigDocument } from './document.ts'
import { pathHint } from './paths.ts'
import type { Route } from './schema.ts'
import { formatFile, type KeyPath } from './text/problems.ts'

type Users = Record<string, string>

export class UserFiles {
  /** The fingerprint that each file had before it was read. */
  readonly fingerprints = new Map<string, string>()
  /** A line that cannot be used is skipped: refusing the file would keep removed users, and stop the next start. */
  readonly warnings: string[] = []
  readonly #users = new Map<string, Users>()
  readonly #document: ConfigDocument

  constructor(document: ConfigDocument) {
    this.#document = document
  }

  /** Returns the route at `path` with the users of its file. */
  async addTo(route: Route, path: KeyPath): Promise<Route> {
    const basic = route.auth && 'basic' in route.auth ? route.auth.basic : undefined
    if (basic?.file === undefined) return route
    const file = resolve(dirname(this.#document.file), basic.file)
    const users =
      this.#users.get(file) ?? (await this.#read(file, [...path, 'auth', 'basic', 'file']))
    this.#users.set(file, users)
    return { ...route, auth: { basic: { ...basic, file, users: { ...users, ...basic.users } } } }
  }

  async #read(file: string, path: KeyPath): Promise<Users> {
    const document = this.#document
    this.fingerprints.set(file, await fileFingerprint(file))
    const text = await readText(file, 'lines').catch(({ code, message }: NodeJS.ErrnoException) => {
      const hint = pathHint(file, document.file) || '; create it with `htpasswd -cB`'
      document.add(
        path,
        code === 'ENOENT' ? `there is no file ${formatFile(file)}${hint}` : message,
      )
      return ''
    })
    const users = new Map<string, string>()
    const seen = new Set<string>()
    const skipped: number[] = []
    for (const [i, line] of text.split('\n').entries()) {
      if (/^\s*(?:#|$)/.test(line)) continue
      const [user = '', hash = ''] = line.trim().split(':')
      if (!/^\P{Cc}+$/u.test(user) || !isPasswordHash(hash)) skipped.push(i + 1)
      else if (!seen.has(user)) users.set(user, hash)
      seen.add(user)
    }
    if (skipped.length > 0) {
      const more = skipped.length > 1 ? `, like ${skipped.length - 1} more` : ''
      this.warnings.push(
        `${formatFile(file)}:${skipped[0]}:1: is not a user with a bcrypt hash, so the line is skipped${more}; set the password again with \`htpasswd -B\``,
      )
    }
    return Object.fromEntries(users)
  }
}
