/** The Node and the npm of the Linux packages. */
import { hash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { run } from './run.ts'

export const ARCHITECTURES = ['x64', 'arm64'] as const
export type Architecture = (typeof ARCHITECTURES)[number]

/** An archive of the npm registry. */
export interface Pinned {
  readonly name: string
  readonly version: string
  readonly sha256: string
}

const NODE_VERSION = '26.15.1'
const NODE_HASHES = {
  x64: '0a2a8cf5423a174f6b6832fcfae65de4b15e2d332a35f1e79891205103406807',
  arm64: '83c9e67fd4f50c9e8b19799edd37ed43377b432fcc9f876820c8842706cc4c6c',
}
const NPM: Pinned = {
  name: 'npm',
  version: '12.2.3',
  sha256: 'fa0711dd513fa1386bbad3962a292cb813461cb57dedf07d6eb7efe76dffe897',
}

export function runtimeOf(arch: Architecture): [node: Pinned, npm: Pinned] {
  return [{ name: `node-linux-${arch}`, version: NODE_VERSION, sha256: NODE_HASHES[arch] }, NPM]
}

/** Fetches the archive with the npm configuration of `work`, and resolves with its path there. */
export async function fetchPinned(pinned: Pinned, work: string): Promise<string> {
  const { name, version, sha256 } = pinned
  await run('npm', ['pack', `${name}@${version}`, '--prefer-offline'], work)
  const file = join(work, `${name}-${version}.tgz`)
  if (hash('sha256', readFileSync(file)) === sha256) return file
  throw new Error(
    `${name}@${version} from your npm registry does not have the pinned SHA-256 hash ${sha256}; check \`npm config get registry\``,
  )
}
