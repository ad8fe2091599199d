/** PostgreSQL's password file. The driver would look for it by `process.env`, which a host shares with the workers. */
import { readFile, stat } from 'node:fs/promises'
import { join } from 'node:path'
import { ownEnvironment } from '../../../base/project-variables.ts'

const OF_OTHERS = 0o077
/** Host, port, database, user and password. A backslash escapes the next character. */
const LINE = new RegExp(`^${'((?:\\\\.|[^:\\\\])*):'.repeat(4)}(.+)$`)

export interface Login {
  readonly host?: string
  readonly port?: number
  readonly database?: string
  readonly user?: string
}

/** For a server that asks for a password. Undefined: there is no such file, or no line matches. */
export async function passwordOf(login: Login): Promise<string | undefined> {
  const { PGPASSFILE, HOME } = ownEnvironment()
  const file = PGPASSFILE || join(HOME || '.', '.pgpass')
  const stats = await stat(file).catch(() => undefined)
  if (!stats?.isFile()) return undefined
  if (stats.mode & OF_OTHERS)
    throw new Error(`the password file ${file} is open to other users; run \`chmod 600\` on it`)
  const wanted = [login.host, login.port, login.database, login.user].map(String)
  for (const line of (await readFile(file, 'utf8')).split(/\r?\n/)) {
    const [, ...fields] = Array.from(LINE.exec(line) ?? [], (each) =>
      each.replace(/\\([:\\])/g, '$1'),
    )
    if (wanted.every((value, i) => fields[i] === '*' || fields[i] === value)) return fields.at(-1)
  }
  return undefined
}
