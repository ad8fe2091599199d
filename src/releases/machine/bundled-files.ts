/**
 * Finds the files of a release that a bundler has made, and that its pages load. A name is no proof, and neither is a
 * reference: a page may name `firebaseConfig.js`, and a service worker lists every file. It takes both. Pure.
 */
import { posix } from 'node:path'
import {
  BUILD_FOLDER,
  CODE,
  hexHashesOf,
  lookOf,
  needsNeighbour,
} from '../../front/files/hashed-names.ts'

const SCRIPT = /\.[cm]?js$/i
const SCRIPT_OR_STYLE = /\.(?:[cm]?js|css)$/i
/** Where a build names its entries: in pages, or in manifests from which a server renders pages. */
const PAGE = /\.(?:html?|ejs|hbs|handlebars|liquid|mustache|njk|php|pug|twig)$/i
const MANIFEST = /(?:manifest|entrypoints)[^/]*\.(?:json|[cm]?js)$/i
/** A push waits for the search, and the pages of a large site repeat the same names. */
const PAGES_LENGTH_MAX = 64 * 1024 ** 2
const SERVICE_WORKER =
  /addEventListener\(\s*["'`]install["'`]|\.oninstall\b|precacheAndRoute|__precacheManifest/
/** An entry may have no hash, and its page may come from a server or another site. */
const LOADS_CHUNKS = /webpackChunk|webpackJsonp|rspackChunk|\bimport\(["'`]\.\.?\//
/** The end of a name that references spell as it is. They may encode what stands before it, as in `[id]-3f2a1b9c.js`. */
const PLAIN_END = /[\w.-]*$/
const REFERENCE = /%[\dA-F]{2}|(\.\/(?:[\w.-]+\/)*)?([\w.-]+)/g

/** By path: whether it is named as a module of the bundle, as in `import("./chart-B4f1aZ0c.js")`. */
type References = ReadonlyMap<string, boolean>

/**
 * `paths`: all files of the release. `folders`: those that are served, where `''` is the whole release.
 * `read` returns the text of a file, or an empty text.
 */
export function bundledFiles(
  paths: readonly string[],
  folders: readonly string[],
  read: (path: string) => string,
): string[] {
  const own = paths.filter((path) => !/(?:^|\/)node_modules\//.test(path))
  const builds = folders
    .map((folder) => own.filter((path) => folder === '' || path.startsWith(`${folder}/`)))
    .filter((files) => files.some((path) => lookOf(path) === 'clear'))
  if (builds.length === 0) return []
  const referencesIn = referenceFinder([...new Set(builds.flat())])
  const pages = own.filter((path) => PAGE.test(path)).sort((a, b) => a.length - b.length)
  const named = new Set<string>()
  let length = 0
  for (const page of [...own.filter((path) => MANIFEST.test(path)), ...pages]) {
    if (length > PAGES_LENGTH_MAX) break
    const text = read(page)
    length += text.length
    for (const path of referencesIn(page, text).keys()) named.add(path)
  }
  return [...new Set(builds.flatMap((files) => bundledIn(files, named, read)))].sort()
}

/** `files`: of one served folder, so that the code of a server proves nothing. `named`: by a page. */
function bundledIn(
  files: readonly string[],
  named: ReadonlySet<string>,
  read: (path: string) => string,
): string[] {
  const referencesIn = referenceFinder(files)
  const referencesOf = (path: string): References => referencesIn(path, read(path))
  const isChunk = (path: string): boolean => SCRIPT_OR_STYLE.test(path) && lookOf(path) === 'clear'
  const isEntry = (path: string): boolean => {
    const look = lookOf(path)
    if (named.has(path) && (isChunk(path) || BUILD_FOLDER.test(path))) return true
    if (!SCRIPT.test(path)) return false
    if (look === 'none' && !named.has(path) && !LOADS_CHUNKS.test(read(path))) return false
    // Only a bundler knows the hash of another chunk.
    return [...referencesOf(path)].some(
      ([other, isImport]) => isChunk(other) && (isImport || look !== 'doubtful'),
    )
  }
  const bundled = new Set(files.filter(isEntry))
  // The loop also visits what it adds.
  for (const referrer of bundled) {
    if (!SCRIPT_OR_STYLE.test(referrer)) continue
    for (const [path, isImport] of referencesOf(referrer)) {
      const look = lookOf(path)
      const mayBeDoubtful = SCRIPT.test(path) ? isImport : SCRIPT_OR_STYLE.test(path)
      if (look === 'clear' || (look === 'doubtful' && mayBeDoubtful)) bundled.add(path)
    }
  }
  const withChunks = new Set(files.filter(isChunk).map((path) => posix.dirname(path)))
  return [...bundled].filter(
    (path) =>
      lookOf(path) !== 'none' && (!needsNeighbour(path) || withChunks.has(posix.dirname(path))),
  )
}

/** Returns a function that tells which of `files` another file names. */
function referenceFinder(files: readonly string[]): (referrer: string, text: string) => References {
  const byWord = new Map<string, string[]>()
  for (const path of files) {
    if (!SCRIPT.test(path) && lookOf(path) === 'none') continue
    const name = posix.basename(path)
    // webpack puts the name of a lazy chunk together from its parts.
    const hashes = CODE.test(name) ? hexHashesOf(name) : []
    for (const word of [PLAIN_END.exec(name)![0], ...hashes]) {
      if (!byWord.has(word)) byWord.set(word, [])
      byWord.get(word)!.push(path)
    }
  }
  return (referrer, text) => {
    const references = new Map<string, boolean>()
    if (SCRIPT.test(referrer) && SERVICE_WORKER.test(text)) return references
    for (const [, relative, word] of text.matchAll(REFERENCE)) {
      if (word === undefined || word.length < 4) continue
      for (const each of [word, ...(word.match(/[\da-f]{8,}/g) ?? [])]) {
        for (const path of byWord.get(each) ?? [])
          references.set(path, references.get(path) === true || relative !== undefined)
      }
    }
    references.delete(referrer)
    return references
  }
}
