/**
 * A real PostgreSQL for tests and benchmarks, from the machine's own programs, in a temporary directory on a free
 * loopback port.
 */

import { type ChildProcess, execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  appendFileSync,
  chownSync,
  existsSync,
  globSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  rmSync,
  writeFileSync,
} from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import pg from 'pg'
import { cleanEnv } from './aries.ts'
import { reachableTmp } from './other-user.ts'
import { freePort } from './ports.ts'
import type { Teardown } from './teardown.ts'
import { until } from './until.ts'

const START_TIMEOUT_MS = 90_000
const PASSWORD = 'secret-of-the-tests'
const LOCALE = { LC_ALL: 'C', TZ: 'UTC' }

export interface Postgres {
  /** `postgres://user:password@127.0.0.1:port/postgres` */
  readonly url: string
  /** The folder with its data. */
  readonly data: string
  /** Ends the server and removes its files. */
  stop(): Promise<void>
  /** Ends the server (as an administrator would), and starts it again on the same port and data. */
  restart(ending?: Ending): Promise<void>
  /** Ends the server but keeps its files; `restart` brings it back. */
  halt(ending?: Ending): Promise<void>
}

interface User {
  readonly uid: number
  readonly gid: number
}

export interface PostgresOptions {
  /** It begins as a streaming standby of this server. */
  readonly standbyOf?: Postgres
  /** Where it listens, for the addresses of the network `from`. Default: loopback. */
  readonly at?: { readonly host: string; readonly from: string }
  /** PEM of the server's certificate and of its key: it takes TLS too. With `at`, the default is `SERVER_TLS`. */
  readonly tls?: { readonly certificate: string; readonly key: string } | false
}

const fixture = (name: string): string =>
  readFileSync(new URL(`../store/fixtures/${name}`, import.meta.url), 'utf8')
/** For `localhost`, by the authority in `ca.pem` beside it. */
export const SERVER_TLS = { certificate: fixture('server.pem'), key: fixture('server.key') }

/** How a server is ended: its connections are closed in order, or it crashes and has to recover. */
export type Ending = 'fast' | 'immediate'

/** Starts an empty PostgreSQL; the caller stops it. It also ends, whatever happens, when this process does. */
export async function startPostgres({
  at,
  tls = at ? SERVER_TLS : false,
  standbyOf,
}: PostgresOptions = {}): Promise<Postgres> {
  const programs = folderOfPrograms()
  const host = at?.host ?? '127.0.0.1'
  const user = process.getuid?.() === 0 ? unprivilegedUser() : undefined
  const dir = mkdtempSync(join(reachableTmp(), 'aries-postgres-'))
  if (user !== undefined) chownSync(dir, user.uid, user.gid)
  try {
    if (standbyOf === undefined) await initialise(dir, programs, user)
    else {
      const args = [
        '-d',
        standbyOf.url,
        '-D',
        join(dir, 'data'),
        '--write-recovery-conf',
        '--checkpoint=fast',
        '--no-sync',
      ]
      await promisify(execFile)(
        join(realpathSync(join(programs, 'initdb')), '../pg_basebackup'),
        args,
        {
          cwd: dir,
          env: cleanEnv(LOCALE),
          ...user,
        },
      )
    }
    if (at) {
      appendFileSync(
        join(dir, 'data', 'pg_hba.conf'),
        `host all,replication all ${at.from} scram-sha-256\n`,
      )
    }
    if (tls) enableTls(join(dir, 'data'), tls, user)
    const port = await freePort()
    const url = `postgres://aries:${PASSWORD}@${host}:${port}/postgres`
    let server = await startServer(dir, programs, url, user)
    const halt = (ending?: Ending): Promise<void> => endServer(server, ending)
    return {
      url,
      data: join(dir, 'data'),
      halt,
      async stop() {
        await halt()
        rmSync(dir, { recursive: true, force: true })
      },
      async restart(ending) {
        await endServer(server, ending)
        server = await startServer(dir, programs, url, user)
      },
    }
  } catch (error) {
    rmSync(dir, { recursive: true, force: true })
    throw error
  }
}

/** A connection of the superuser, which ends with the test. */
export async function adminOf(t: Teardown, { url }: Postgres): Promise<pg.Client> {
  const client = new pg.Client({ connectionString: url })
  client.on('error', () => undefined)
  await client.connect()
  t.teardown(() => client.end())
  return client
}

/** Runs statements as the superuser, also while the server is set to read-only. Returns the rows of the last one. */
export async function administer<Row>(
  { url }: Pick<Postgres, 'url'>,
  ...statements: string[]
): Promise<Row[]> {
  const admin = new pg.Client({ connectionString: url })
  await admin.connect()
  try {
    let { rows } = await admin.query('SET default_transaction_read_only = off')
    for (const statement of statements) ({ rows } = await admin.query(statement))
    return rows
  } finally {
    await admin.end()
  }
}

export async function setReadOnly(server: Postgres, value: 'on' | 'off'): Promise<void> {
  const set = `ALTER SYSTEM SET default_transaction_read_only = ${value}`
  await administer(server, set, 'SELECT pg_reload_conf()')
}

/** An existing user without rights; initdb wants one that the system knows by name. */
function unprivilegedUser(): User {
  const line = readFileSync('/etc/passwd', 'utf8').match(/^nobody:[^:]*:(-?\d+):(-?\d+):/m)
  if (line === null) throw new Error('PostgreSQL does not run as root, and there is no user nobody')
  return { uid: Number(line[1]) >>> 0, gid: Number(line[2]) >>> 0 }
}

/** The first folder of the `PATH` that has `initdb`, or that of Debian's newest version, which is not on the `PATH`. */
export function folderOfPrograms(): string {
  const version = (folder: string): number => Number(folder.split('/').at(-2))
  const debian = globSync('/usr/lib/postgresql/*/bin').toSorted((a, b) => version(b) - version(a))
  const folders = [...(process.env['PATH'] ?? '').split(delimiter), ...debian]
  const found = folders.find((folder) => existsSync(join(folder, 'initdb')))
  if (found !== undefined) return found
  throw new Error(
    'PostgreSQL is missing. Install it, on Debian with `apt-get install postgresql`, or add its folder to the PATH',
  )
}

async function initialise(dir: string, programs: string, user: User | undefined): Promise<void> {
  const passwordFile = join(dir, 'password')
  writeFileSync(passwordFile, PASSWORD)
  if (user !== undefined) chownSync(passwordFile, user.uid, user.gid)
  const initdb = spawn(
    join(programs, 'initdb'),
    [
      `--pgdata=${join(dir, 'data')}`,
      '--username=aries',
      `--pwfile=${passwordFile}`,
      '--auth=scram-sha-256',
      '--encoding=UTF8',
      '--locale=C',
      '--no-sync',
    ],
    { cwd: dir, env: cleanEnv(LOCALE), stdio: ['ignore', 'pipe', 'pipe'], ...user },
  )
  let output = ''
  for (const stream of [initdb.stdout, initdb.stderr]) {
    stream.setEncoding('utf8').on('data', (text: string) => {
      output += text
    })
  }
  const [code] = (await once(initdb, 'close')) as [number | null]
  if (code !== 0) throw new Error(`initdb ended with ${code}:\n${output}`)
}

/**
 * The server dies with this process, however that ends: a shell between them waits for the end of
 * its standard input. `fast` and `immediate` keep the files; the bare end of the input removes them.
 */
const GUARD = `
trap '' INT TERM HUP
dir=$1; shift
"$@" </dev/null >"$dir/log" 2>&1 &
server=$!
read -r word
if [ "$word" = fast ]; then kill -INT $server; else kill -QUIT $server; fi
wait $server
if [ "$word" = "" ]; then rm -rf "$dir" 2>/dev/null; fi
`

function enableTls(
  data: string,
  tls: { readonly certificate: string; readonly key: string },
  user: User | undefined,
): void {
  const files = { 'server.crt': tls.certificate, 'server.key': tls.key }
  for (const [name, text] of Object.entries(files)) {
    const file = join(data, name)
    writeFileSync(file, text, { mode: 0o600 })
    if (user !== undefined) chownSync(file, user.uid, user.gid)
  }
  appendFileSync(join(data, 'postgresql.conf'), 'ssl = on\n')
}

async function startServer(
  dir: string,
  programs: string,
  url: string,
  user: User | undefined,
): Promise<ChildProcess> {
  const { hostname, port } = new URL(url)
  const settings = [
    `listen_addresses=${hostname}`,
    `port=${port}`,
    'unix_socket_directories=',
    'shared_buffers=32MB',
    'dynamic_shared_memory_type=mmap',
    'max_wal_size=256MB',
  ].flatMap((setting) => ['-c', setting])
  const postgres = [join(programs, 'postgres'), '-D', join(dir, 'data'), ...settings]
  const guard = spawn('/bin/sh', ['-c', GUARD, 'postgres-guard', dir, ...postgres], {
    cwd: dir,
    env: cleanEnv(LOCALE),
    stdio: ['pipe', 'ignore', 'inherit'],
    ...user,
  })
  try {
    await answers(url)
  } catch (error) {
    const log = readFileSync(join(dir, 'log'), 'utf8')
    await endServer(guard)
    throw new Error(`PostgreSQL did not start:\n${log}`, { cause: error })
  }
  return guard
}

async function endServer(guard: ChildProcess, ending: Ending = 'fast'): Promise<void> {
  if (guard.exitCode !== null || guard.signalCode !== null) return
  const closed = once(guard, 'close')
  guard.stdin?.end(`${ending}\n`)
  await closed
}

async function answers(url: string): Promise<void> {
  const answer = async (): Promise<boolean> => {
    const client = new pg.Client({ connectionString: url, connectionTimeoutMillis: 5_000 })
    client.on('error', () => undefined)
    try {
      await client.connect()
      return true
    } finally {
      await client.end().catch(() => undefined)
    }
  }
  await until('PostgreSQL answers', answer, START_TIMEOUT_MS)
}
