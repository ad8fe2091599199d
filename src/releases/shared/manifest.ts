/** The list of what a release contains. The hash of its text is the name of the release. */

import { hash } from 'node:crypto'
import { closeSync, openSync, readSync } from 'node:fs'
import { join, posix } from 'node:path'
import { AriesError } from '../../base/errors.ts'
import { parseJson } from '../../base/json.ts'

export const LIMITS = {
  entries: 200_000,
  bytes: 4 * 1024 ** 3,
  pathBytes: 1_024,
  manifestBytes: 64 * 1024 ** 2,
} as const

export const RELEASE_NAME = /^[\da-f]{16}$/
const CHUNK_BYTES = 1024 ** 2
/** A part is empty, `.` or `..`, or has a zero byte. */
const NO_PLAIN_PATH = /(?:^|\/)\.{0,2}(?:\/|$)|\0/
/** Follows one of 256 hashes. A quote after a digit ends a string, so this stands only between two entries. */
const CUT = '00"],["'
const PYTHON = /^(?:python|pypy)[\d.]*t?$/

/** `content` is the SHA-256 of a file, or the target of a link. A folder stands before what it contains. */
export type Entry = readonly [
  path: string,
  kind: 'file' | 'program' | 'link' | 'folder',
  bytes: number,
  content: string,
]

export interface Manifest {
  /** The path of the configuration. */
  readonly config: string
  /** The path of the cluster file, if the project has one. */
  readonly map?: string
  /** The paths of `push.linkedFolders`. The machine makes a link at each. */
  readonly linked?: readonly string[]
  readonly entries: readonly Entry[]
}

export interface FileChanges {
  readonly added: readonly string[]
  readonly changed: readonly string[]
  readonly removed: readonly string[]
}

export function refuse(why: string): never {
  throw new AriesError('ARIES_E_RELEASE_REFUSED', why)
}

export function nameOf(manifestText: string | Buffer): string {
  return hash('sha256', manifestText).slice(0, 16)
}

export function isFile([, kind]: Entry): boolean {
  return kind === 'file' || kind === 'program'
}

export function bytesOf(entries: readonly Entry[]): number {
  return entries.reduce((sum, [, , bytes]) => sum + bytes, 0)
}

/** The same for releases that differ only in their configuration and cluster file. */
export function codeHashOf(manifest: Manifest): string {
  const { config, map } = manifest
  const entries = [...manifest.entries, ...linksOf(manifest)]
  // A project file is both: it has the bindings of the code.
  const settings = /\.ya?ml$/.test(config) ? [config, map] : [map]
  return nameOf(JSON.stringify(entries.filter(([path]) => !settings.includes(path))))
}

/** The links to the linked folders, which lie beside the folder of all releases. */
export function linksOf({ linked = [] }: Manifest): Entry[] {
  return linked.map((path) => [path, 'link', 0, '../'.repeat(path.split('/').length + 1) + path])
}

/** A virtual environment of Python links to an interpreter of the machine. No other link of a project may leave it. */
export function isInterpreterLink(path: string, target: string): boolean {
  const isPlain = posix.isAbsolute(target) && !target.includes('\0')
  return isPlain && /(?:^|\/)bin\/[^/]+$/.test(path) && PYTHON.test(posix.basename(target))
}

export function interpretersOf(entries: readonly Entry[]): string[] {
  const links = entries.filter(
    ([path, kind, , to]) => kind === 'link' && isInterpreterLink(path, to),
  )
  return [...new Set(links.map(([, , , target]) => target))]
}

export function checkLimits(entries: number, bytes: number): void {
  const todo = 'list what the machines do not need in .ariesignore'
  if (entries > LIMITS.entries)
    refuse(
      `the project is too large: a release has at most ${LIMITS.entries} files and folders; ${todo}`,
    )
  if (bytes > LIMITS.bytes) refuse(`the project is too large: a release has at most 4 GiB; ${todo}`)
}

/** Throws `ARIES_E_RELEASE_REFUSED` unless all entries stay within the folder of the release. */
export function parseManifest(text: Buffer, name: string): Manifest {
  if (nameOf(text) !== name)
    refuse(`the release is damaged: its list of files does not have the hash ${name}`)
  return checkManifest(parseJson(text.toString()) as Manifest | undefined)
}

export function checkManifest(manifest: Manifest | undefined): Manifest {
  if (!manifest || !Array.isArray(manifest.entries))
    refuse('the release is damaged: the list of files is malformed')
  const kinds = new Map<string, string>([['.', 'folder']])
  const { linked = [] } = manifest
  const isListed =
    (manifest.entries as unknown[]).every(isEntry) &&
    Array.isArray(linked) &&
    linked.every((path) => typeof path === 'string')
  if (!isListed) refuse('the release is damaged: the list of files has a malformed entry')
  const links = linksOf(manifest)
  for (const entry of [...manifest.entries, ...links] as readonly Entry[]) {
    const [path, kind, , content] = entry
    const parent = posix.dirname(path)
    if (NO_PLAIN_PATH.test(path) || kinds.get(parent) !== 'folder')
      refuse(
        `the list of files is damaged: ${path.slice(0, 200)} is not within a folder of the release`,
      )
    if (path.length * 3 > LIMITS.pathBytes && Buffer.byteLength(path) > LIMITS.pathBytes)
      refuse(
        `the path ${path.slice(0, 200)}… is longer than ${LIMITS.pathBytes} bytes; shorten it, or list it in .ariesignore`,
      )
    if (kinds.has(path)) refuse(`the release is damaged: ${path} is listed twice`)
    const mayLeave = kind !== 'link' || links.includes(entry) || isInterpreterLink(path, content)
    if (!mayLeave && !staysWithin(parent, content))
      refuse(
        `the symbolic link ${path} leads out of the release; replace it with a copy of its target`,
      )
    kinds.set(path, kind)
  }
  checkLimits(manifest.entries.length, bytesOf(manifest.entries))
  for (const path of [manifest.config, manifest.map ?? manifest.config]) {
    if (!kinds.has(path))
      refuse(`the release lacks ${path}, which is its configuration or cluster file`)
  }
  return manifest
}

function isEntry(entry: unknown): boolean {
  if (!Array.isArray(entry)) return false
  const [path, kind, bytes, content] = entry as unknown[]
  if (typeof path !== 'string' || typeof content !== 'string') return false
  if (kind === 'link' || kind === 'folder') return bytes === 0
  const isSize = Number.isSafeInteger(bytes) && Number(bytes) >= 0
  return (kind === 'file' || kind === 'program') && isSize && /^[\da-f]{64}$/.test(content)
}

/** In a normalized target, `..` stands only at the beginning, and so never follows another link. */
function staysWithin(parent: string, target: string): boolean {
  if (target.includes('\0') || posix.isAbsolute(target)) return false
  return posix.normalize(target) === target && !/^\.\.(?:\/|$)/.test(posix.join(parent, target))
}

export function changesOf(before: Manifest, after: Manifest): FileChanges {
  const [old, now] = [before, after].map(({ entries }) => {
    const listed = entries.filter(([, kind]) => kind !== 'folder')
    return new Map(listed.map(([path, kind, , content]) => [path, kind + content]))
  }) as [Map<string, string>, Map<string, string>]
  const paths = [...now.keys()]
  return {
    added: paths.filter((path) => !old.has(path)),
    changed: paths.filter((path) => old.has(path) && old.get(path) !== now.get(path)),
    removed: [...old.keys()].filter((path) => !now.has(path)),
  }
}

/**
 * The texts of two manifests without most entries that both have, which saves parsing those. The texts are cut after the
 * same entries wherever these stand, so a change makes only its own piece differ.
 */
export function withoutCommon(before: Buffer, after: Buffer): [before: string, after: string] {
  // In Latin-1, a character is a byte.
  const [old, now] = [before.toString('latin1').split(CUT), after.toString('latin1').split(CUT)]
  const common = new Set(old.slice(1, -1)).intersection(new Set(now.slice(1, -1)))
  const restOf = (pieces: string[]): string =>
    Buffer.from(pieces.filter((piece) => !common.has(piece)).join(CUT), 'latin1').toString()
  return [restOf(old), restOf(now)]
}

/** The contents of the files one after another. The receiver has the manifest, so they need no frames. */
export function* contentsOf(
  folder: string,
  entries: readonly Entry[],
  rewritten?: ReadonlyMap<string, Buffer>,
): Generator<Buffer> {
  let chunk = Buffer.allocUnsafe(CHUNK_BYTES)
  let filled = 0
  for (const [path, , bytes] of entries) {
    const content = rewritten?.get(path)
    if (content) {
      yield Buffer.concat([chunk.subarray(0, filled), content])
      filled = 0
      continue
    }
    const file = openSync(join(folder, path), 'r')
    try {
      for (let left = bytes; left > 0;) {
        const read = readSync(file, chunk, filled, Math.min(left, CHUNK_BYTES - filled), null)
        if (read === 0)
          refuse(`${path} has changed while the release was being sent; run the command again`)
        left -= read
        filled += read
        if (filled < CHUNK_BYTES) continue
        yield chunk
        chunk = Buffer.allocUnsafe(CHUNK_BYTES)
        filled = 0
      }
    } finally {
      closeSync(file)
    }
  }
  if (filled > 0) yield chunk.subarray(0, filled)
}
