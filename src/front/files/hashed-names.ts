/** What the name of a file says about a hash of its content. That alone proves nothing: see `bundled-files.ts`. Pure. */

/** No page needs a source map, and a release may have been replaced to withdraw its maps. */
export const CODE = /\.(?:[cm]?js|css|wasm)$/i
const MEDIA =
  /\.(?:a?png|avif|eot|gif|gl(?:b|tf)|ico|jpe?g|m4a|mp[34]|ogg|otf|svg|ttf|wav|web[mp]|woff2?)$/i
/** Next.js, Nuxt, Astro and SvelteKit put only such files there, under names of many forms. */
export const BUILD_FOLDER = /(?:^|\/)(?:[._]next\/static|_nuxt|_astro|_app\/immutable)\//
/** Such a name is that of a record, such as an uploaded photo. */
const UUID = /[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}/i
/** webpack, Parcel and Rails. */
const HEX_HASH = /(?:^|[-_])([\da-f]{8,64})$/
const DATE = /^20\d\d[01]\d[0-3]\d+$/
/** Vite, Rollup, esbuild and Angular: eight characters unless a setting asks for more. */
const [SHORT_HASH, LONG_HASH] = [/(?:^|-)([\w-]{8})$/, /(?:^|-)([A-Za-z\d]{9,24})$/]
/** esbuild and Angular. */
const BASE32 = /^[A-Z2-7]{8}$/
/** As `s3`, `i18n` and `k8s`. */
const ABBREVIATION = /(?:^[a-z]|(?<![A-Z])[A-Z])\d+(?:[a-z](?![a-z]))?/
const WORDS = /^[A-Z]?(?:[a-z]+\d*|\d+)(?:[-_]+(?:[a-z]+\d*|\d+))*$/

/** `doubtful`: a person may have chosen the name, as `admin-settings.js`, but a hash may look like that by chance. */
export type Look = 'clear' | 'doubtful' | 'none'

export function lookOf(path: string): Look {
  const name = path.slice(path.lastIndexOf('/') + 1)
  const isCode = CODE.test(name)
  const isAsset = isCode || MEDIA.test(name)
  // Elsewhere, JSON with a random name may be a key that a provider has issued.
  if (BUILD_FOLDER.test(path)) return isAsset || name.endsWith('.json') ? 'clear' : 'none'
  if (!isAsset || UUID.test(name)) return 'none'
  const looks = partsOf(name).map((part, i) => lookOfPart(part, isCode, i === 0))
  return looks.includes('clear') ? 'clear' : looks.includes('doubtful') ? 'doubtful' : 'none'
}

export function hexHashesOf(name: string): string[] {
  return partsOf(name).flatMap((part) => HEX_HASH.exec(part)?.[1] ?? [])
}

/** Whether the name can only be a candidate beside a script or style with a clear hash. */
export function needsNeighbour(path: string): boolean {
  const name = path.slice(path.lastIndexOf('/') + 1)
  if (BUILD_FOLDER.test(path) || partsOf(name).some((part) => hexHashOf(part, false))) return false
  return !CODE.test(name) || lookOf(path) !== 'clear'
}

function partsOf(name: string): string[] {
  return name.split('.').slice(0, -1)
}

function hexHashOf(part: string, isCode: boolean): string | undefined {
  const hex = HEX_HASH.exec(part)?.[1]
  return hex !== undefined && /\d/.test(hex) && (isCode || /[a-f]/.test(hex)) ? hex : undefined
}

/** `part`: of a name, between two dots. */
function lookOfPart(part: string, isCode: boolean, isFirst: boolean): Look {
  const hex = hexHashOf(part, isCode)
  if (hex !== undefined) return DATE.test(hex) ? 'doubtful' : 'clear'
  const short = SHORT_HASH.exec(part)?.[1]
  const hash = short ?? LONG_HASH.exec(part)?.[1]
  if (hash === undefined) return 'none'
  const hasStem = !isFirst || hash !== part
  if (WORDS.test(hash)) return isCode && hasStem && short !== undefined ? 'doubtful' : 'none'
  const isUsual = hasStem && short !== undefined
  if (readsAsWords(hash)) return isUsual || (isCode && short !== undefined) ? 'doubtful' : 'none'
  if (isUsual || /\d/.test(hash)) return 'clear'
  return isCode ? 'doubtful' : 'none'
}

/** As `prodKeys`, `auth0Config`, `s3Secret` and `IMG_2041` do, and by chance a few hashes in a hundred. */
function readsAsWords(hash: string): boolean {
  const innerNumbers = hash.match(/\d[a-z]/gi)?.length ?? 0
  if (BASE32.test(hash) || innerNumbers > 1) return false
  if (!/[a-z]/.test(hash)) return innerNumbers === 0
  const words = hash.replace(ABBREVIATION, '-').match(/[A-Z]?[a-z]+|[A-Z]+(?![a-z])/g) ?? []
  const isSpoken = (word: string): boolean =>
    /[a-z]{2}/.test(word) && /[aeiouy]/i.test(word) && !/[^aeiouy]{4}/i.test(word)
  // Many hashes of eight characters have a number and a short word.
  const lettersMin = innerNumbers > 0 && hash.length === 8 ? 5 : 4
  return (
    words.every((word) => isSpoken(word) || /^(?:..|[A-Z]{3}|[vV])$/.test(word)) &&
    words.some((word) => word.length >= lettersMin && isSpoken(word))
  )
}
