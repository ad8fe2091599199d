/** Finds the files of other releases that pages still ask for: those whose name has a hash of their content. */
import { readdir, readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { AssetList, PushedFiles } from '../../config/schema/push.ts'

const CODE = /\.(?:[cm]?js|css|wasm)(?:\.map)?$/i
const MEDIA = /\.(?:a?png|avif|eot|gif|ico|jpe?g|json|mp[34]|ogg|otf|svg|ttf|wav|web[mp]|woff2?)$/i
/** Next.js, Nuxt, Astro and SvelteKit put only such files there, under names of many forms. */
const BUILD_FOLDER = /\/(?:[._]next\/static|_nuxt|_astro|_app\/immutable)\//
/** webpack, Parcel and Rails. */
const HEX_HASH = /(?:^|[-._])([\da-f]{8,64})(?:\.chunk|\.bundle|\.min)?\.\w+(?:\.map)?$/
/** Vite, Rollup, esbuild and Angular. */
const SHORT_HASH = /[-.]([\w-]{8})(?:\.chunk|\.bundle|\.min)?\.\w+(?:\.map)?$/
const WORDS = /^[A-Z]?[a-z_-]+$/

/** `maybe`: a hash may look like a word or a date by chance, as in `admin-settings.js` and `photo-20260101.jpg`. */
export function hasHash(path: string): 'yes' | 'maybe' | 'no' {
  const name = basename(path)
  const isCode = CODE.test(name)
  if (!isCode && !MEDIA.test(name)) return 'no'
  if (BUILD_FOLDER.test(path)) return 'yes'
  const hex = HEX_HASH.exec(name)?.[1]
  const hash = hex ?? SHORT_HASH.exec(name)?.[1]
  if (hash === undefined) return 'no'
  const isClear = !WORDS.test(hash) && (isCode || /[a-f]/.test(hex ?? ''))
  return isClear ? 'yes' : 'maybe'
}

/** Whether a bundler has named the file, which exists. A doubtful name counts beside a script or style with a clear hash. */
export async function isHashedAsset(file: string): Promise<boolean> {
  const verdict = hasHash(file)
  if (verdict !== 'maybe') return verdict === 'yes'
  const names = await readdir(dirname(file))
  return names.some((name) => CODE.test(name) && hasHash(name) === 'yes')
}

/** The same folder in each other release whose assets are served, the newest first. */
export async function sameFolderOfOthers(
  folder: string,
  { root, listFile, keepAssetsMs }: PushedFiles,
): Promise<string[]> {
  // The list is not cached, because a quick push changes it just before another front serves the new pages.
  const list = JSON.parse(await readFile(listFile, 'utf8')) as AssetList
  return Object.entries(list)
    .filter(([name, endedAtMs]) => name !== basename(root) && Date.now() < endedAtMs + keepAssetsMs)
    .sort(([, a], [, b]) => b - a)
    .map(([name]) => join(dirname(root), name, folder.slice(root.length)))
}
