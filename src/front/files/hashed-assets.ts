/** Finds the files of other releases that pages still ask for: those whose name has a hash of their content. */
import { readdir, readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import type { AssetList, PushedFiles } from '../../config/schema/push.ts'

const CODE = /\.(?:[cm]?js|css|wasm)(?:\.map)?$/i
const MEDIA =
  /\.(?:a?png|avif|eot|gif|gl(?:b|tf)|ico|jpe?g|json|m4a|mp[34]|ogg|otf|svg|ttf|wav|web[mp]|woff2?)$/i
/** Next.js, Nuxt, Astro and SvelteKit put only such files there, under names of many forms. */
const BUILD_FOLDER = /\/(?:[._]next\/static|_nuxt|_astro|_app\/immutable)\//
/** Such a name is that of a record, such as an uploaded photo. */
const UUID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/i
/** webpack, Parcel and Rails. */
const HEX_HASH = /(?:^|[-_])([\da-f]{8,64})$/
/** Vite, Rollup, esbuild and Angular: eight characters unless a setting asks for more. */
const [SHORT_HASH, LONG_HASH] = [/(?:^|-)([\w-]{8})$/, /(?:^|-)([A-Za-z\d]{9,24})$/]
const WORDS = /^[A-Z]?(?:[a-z]+\d*|\d+)(?:[-_]+(?:[a-z]+\d*|\d+))*$/

type Verdict = 'yes' | 'maybe' | 'no'

/** `maybe`: a hash may look like a word by chance, as in `admin-settings.js`, and a photo may have any name. */
export function hasHash(path: string): Verdict {
  const name = basename(path)
  const isCode = CODE.test(name)
  if (!isCode && !MEDIA.test(name)) return 'no'
  if (BUILD_FOLDER.test(path)) return 'yes'
  if (UUID.test(name)) return 'no'
  const verdicts = name
    .split('.')
    .slice(0, -1)
    .map((part, i) => verdictOf(part, isCode, i === 0))
  return verdicts.includes('yes') ? 'yes' : verdicts.includes('maybe') ? 'maybe' : 'no'
}

/** `part`: of a name, between two dots. */
function verdictOf(part: string, isCode: boolean, isFirst: boolean): Verdict {
  const hex = HEX_HASH.exec(part)?.[1]
  if (hex !== undefined && /\d/.test(hex) && (isCode || /[a-f]/.test(hex))) return 'yes'
  const short = SHORT_HASH.exec(part)?.[1]
  const hash = short ?? LONG_HASH.exec(part)?.[1]
  if (hash === undefined) return 'no'
  if (WORDS.test(hash)) return isCode && short !== undefined ? 'maybe' : 'no'
  // Names such as `NavPanel.js` and `app-UserProfile.js` have no digit.
  const isUsual = short !== undefined && (!isFirst || short !== part)
  return isCode && (isUsual || /\d/.test(hash)) ? 'yes' : 'maybe'
}

/** Whether a bundler has named the file, which exists. A doubtful name counts beside a script or style with a clear hash. */
export async function isHashedAsset(file: string): Promise<boolean> {
  const verdict = hasHash(file)
  if (verdict !== 'maybe') return verdict === 'yes'
  const names = await readdir(dirname(file))
  return names.some((name) => CODE.test(name) && hasHash(name) === 'yes')
}

/**
 * The same folder in each other release whose assets are served, the newest first. A release is left out if it protects
 * `urlPath` by a rule that the front does not have now. Undefined: the path is not known, so every such rule counts.
 */
export async function sameFolderOfOthers(
  folder: string,
  urlPath: string | undefined,
  { root, listFile, keepAssetsMs, ruleIds }: PushedFiles,
): Promise<string[]> {
  // The list is not cached, because a quick push changes it just before another front serves the new pages.
  const list = JSON.parse(await readFile(listFile, 'utf8')) as AssetList
  const path = urlPath?.toLowerCase()
  return list
    .filter(
      ({ release, endedAtMs }) =>
        release !== basename(root) && Date.now() < endedAtMs + keepAssetsMs,
    )
    .filter(({ rules }) =>
      rules.every(({ id, prefix }) => ruleIds.includes(id) || path?.startsWith(prefix) === false),
    )
    .map(({ release }) => join(dirname(root), release, folder.slice(root.length)))
}
