/** The cluster keys: from the configuration, or from a key file that `aries keys` changes. */
import { existsSync } from 'node:fs'
import { chmod, chown, realpath, rename, rm, stat, writeFile } from 'node:fs/promises'
import { dirname, resolve } from 'node:path'
import { KEY_CHARACTERS_MIN, KEYS_MAX } from '../base/keys.ts'
import { readText } from '../base/text.ts'
import type { ConfigDocument } from './document.ts'
import type { Config } from './schema.ts'
import { serviceUserOf } from './service.ts'

const HOW = 'make one with `openssl rand -base64 32`'
/** Permission bits that a key file must not have. */
const FORBIDDEN_MODE = 0o077
/** The same for files of root: systemd and Kubernetes let the group of a service read its secrets. */
const FORBIDDEN_MODE_OF_ROOT = 0o027

interface Keys {
  /** The first is used to encrypt and authenticate, all are accepted. Empty: no encryption. */
  readonly keys: readonly string[]
  /** Absolute path of the key file, if the keys come from one. */
  readonly keyFile: string | undefined
}

/** Whether members have a cluster key, from the configuration or by certificate. */
export function hasKeys(config: Pick<Config, 'keys' | 'certificate'>): boolean {
  return config.keys.length > 0 || config.certificate !== undefined
}

type MemberFiles = NonNullable<Config['certificate']>

/** Makes the paths of `certificate` absolute. */
export function memberFiles(files: MemberFiles, folder: string): MemberFiles {
  const [cert, key, ca] = [files.cert, files.key, files.ca].map((each) => resolve(folder, each))
  return { ...files, cert: cert!, key: key!, ca: ca! }
}

/** Reads the keys from `key` or `keyFile` in `settings`. Problems never contain a key. */
export async function resolveKeys(
  document: ConfigDocument,
  { key, keyFile: file, certificate }: Readonly<Record<string, unknown>>,
): Promise<Keys> {
  if (typeof file === 'string' && key !== undefined && key !== '') {
    document.add(['keyFile'], '`key` is set as well; set only one of them')
    return { keys: [], keyFile: undefined }
  }
  if (typeof file === 'string') {
    const keyFile = resolve(dirname(document.file), file)
    // The member creates the file when it has received the keys.
    const isNotCreatedYet = certificate !== undefined && !existsSync(keyFile)
    const isOfService = serviceUserOf(document.file) !== undefined
    const read = isNotCreatedYet ? [] : await readKeyFile(keyFile, isOfService)
    if (typeof read !== 'string') return { keys: read, keyFile }
    document.add(['keyFile'], read)
    return { keys: [], keyFile }
  }
  const listed = Array.isArray(key) ? (key as unknown[]) : key === '' ? [] : [key]
  const texts = listed.filter((each): each is string => typeof each === 'string')
  const keys = texts.flatMap(keysOf)
  const words = keysProblem(keys)
  if (words) document.add(Array.isArray(key) ? ['key', words.index] : ['key'], words.words)
  return { keys, keyFile: undefined }
}

/**
 * Splits the value of `key`. `$(cat FILE)` of a key file gives several keys during a rotation. A single line is not
 * trimmed: see `withSpellings`.
 */
export function keysOf(text: string): string[] {
  return text.includes('\n') ? keysIn(text) : [text]
}

/** One key per line, the one that encrypts first. Lines that begin with # are comments. */
function keysIn(text: string): string[] {
  return text
    .split('\n')
    .filter(isKey)
    .map((line) => line.trim())
}

function isKey(line: string): boolean {
  return !/^\s*(#|$)/.test(line)
}

/** `isOfService`: the group of the package's service has the logins that may operate the cluster. */
async function readKeyFile(file: string, isOfService: boolean): Promise<string[] | string> {
  try {
    const { mode, uid } = await stat(file)
    const others = uid === 0 || isOfService ? FORBIDDEN_MODE_OF_ROOT : FORBIDDEN_MODE
    if (process.platform !== 'win32' && (mode & others) !== 0) {
      const how =
        uid === 0 ? 'chmod 640 on it, or set defaultMode 0440 of a secret' : 'chmod 600 on it'
      return `other users can access the key file (mode ${(mode & 0o777).toString(8)}); run ${how}`
    }
    const keys = keysIn(await readText(file, 'lines'))
    if (keys.length === 0) return `the key file is empty; ${HOW}`
    return keysProblem(keys)?.words ?? keys
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    return code === 'ENOENT'
      ? `the key file does not exist; ${HOW}, save the output in that file, and run chmod 600 on it`
      : message
  }
}

function keysProblem(keys: readonly string[]): { words: string; index: number } | undefined {
  if (keys.length > KEYS_MAX)
    return {
      words: `there are more than ${KEYS_MAX} keys; remove the keys that no member uses any more`,
      index: 0,
    }
  const short = keys.findIndex((key) => key.length < KEY_CHARACTERS_MIN)
  if (short >= 0) {
    return { words: `is shorter than ${KEY_CHARACTERS_MIN} characters; ${HOW}`, index: short }
  }
  const double = keys.findIndex((key, i) => keys.indexOf(key) !== i)
  return double < 0 ? undefined : { words: 'is the same as another key of the list', index: double }
}

/**
 * Replaces the keys in the file and keeps everything else: comments, mode, and a symbolic link to
 * it. Concurrent readers see either the old or the new keys.
 */
export async function writeKeyFile(file: string, keys: readonly string[]): Promise<void> {
  const target = await realpath(file)
  const draft = `${target}.${process.pid}.new`
  const [before, { mode, uid, gid }] = await Promise.all([readText(target, 'lines'), stat(target)])
  try {
    await writeFile(draft, withKeys(before, keys), { mode: 0o600, flush: true })
    // If root writes the file, the members must still be able to read it.
    await chown(draft, uid, gid).then(
      () => chmod(draft, mode & 0o777),
      () => chmod(draft, mode & 0o700),
    )
    await rename(draft, target)
  } catch (error) {
    await rm(draft, { force: true })
    throw error
  }
}

/** Does nothing if the file exists: another member on this machine has written it. */
export async function createKeyFile(file: string, keys: readonly string[]): Promise<void> {
  try {
    await writeFile(file, `${keys.join('\n')}\n`, { mode: 0o600, flag: 'wx', flush: true })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
  }
}

function withKeys(text: string, keys: readonly string[]): string {
  const lines = text.split('\n')
  const first = lines.findIndex(isKey)
  const others = lines.filter((line, i) => i > first && !isKey(line))
  return [...lines.slice(0, first), ...keys, ...others].join('\n')
}
