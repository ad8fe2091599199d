/** The archives in `written/`, one for each release, with what that release has stored. Each has a folder for each check. */
import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync, readdirSync, realpathSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { constants, zstdCompressSync, zstdDecompressSync } from 'node:zlib'
import type { Test } from 'tap'
import { administer, folderOfPrograms, startPostgres } from '../helpers/postgres.ts'
import { read, run, write } from './releases.ts'

export const STORES = ['SQLite', 'PostgreSQL'] as const
export type Store = (typeof STORES)[number]

const FOLDER = join(import.meta.dirname, 'written')
/** A tar file, compressed by Zstandard, as one line of text. */
const ENDING = '.base64'
const DUMP = 'store.sql'

export const archiveOf = (version: string): string => join(FOLDER, version + ENDING)

export const archivedVersions = (): string[] =>
  readdirSync(FOLDER).map((name) => basename(name, ENDING))

export function pack(version: string, folder: string): void {
  const tar = execFileSync('tar', ['-cf', '-', ...readdirSync(folder)], {
    cwd: folder,
    maxBuffer: Number.POSITIVE_INFINITY,
  })
  const params = { [constants.ZSTD_c_compressionLevel]: 22 }
  writeFileSync(archiveOf(version), `${zstdCompressSync(tar, { params }).toString('base64')}\n`, {
    flag: 'wx',
  })
}

/** Returns the names of the checks, which are its folders. */
export function unpack(version: string, folder: string): string[] {
  mkdirSync(folder)
  const input = zstdDecompressSync(Buffer.from(read(archiveOf(version)), 'base64'))
  execFileSync('tar', ['--no-same-owner', '-xf', '-'], { cwd: folder, input })
  return readdirSync(folder)
}

/** Returns the URL of a new store. */
export async function createStore(t: Test, folder: string, store: Store): Promise<string> {
  if (store === 'SQLite') return `sqlite:${join(folder, 'aries.db')}`
  const database = await startPostgres()
  t.teardown(() => database.stop())
  return database.url
}

/** SQLite's files are in the folder already. Those of PostgreSQL would fit only one version of it, so a dump takes their place. */
export async function keepStore(url: string, folder: string): Promise<void> {
  if (url.startsWith('sqlite:')) return
  const args = ['--inserts', '--no-owner', url]
  const program = join(realpathSync(join(folderOfPrograms(), 'initdb')), '../pg_dump')
  const { stdout } = await run(program, args, { maxBuffer: 2 ** 26 })
  // The commands of `psql` and the settings of the session differ between the versions.
  write(join(folder, DUMP), stdout.replaceAll(/^(\\(un)?restrict|SET) .*\n/gm, ''))
}

/** Returns the URL of the store that `keepStore` has kept. */
export async function openStore(t: Test, folder: string): Promise<string> {
  if (!existsSync(join(folder, DUMP))) return createStore(t, folder, 'SQLite')
  const url = await createStore(t, folder, 'PostgreSQL')
  await administer({ url }, read(folder, DUMP))
  return url
}
