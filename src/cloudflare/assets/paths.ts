/** Maps paths to files. Each page has one canonical address, to which the others redirect. */
import type { AssetSettings } from '../wrangler/project.ts'

export type AssetLocation =
  { readonly file: string; readonly status: 200 | 404 } | { readonly redirect: string } | undefined

/** Whether there is such a file. Paths are decoded and begin with `/`. */
type FileExists = (file: string) => Promise<boolean>
type Html = AssetSettings['html']

const ENDING = /(?:\/index\.html|\/index|\/|\.html)$/

export async function locationOf(
  path: string,
  html: Html,
  exists: FileExists,
): Promise<AssetLocation> {
  const isFound = await exists(path)
  if (isFound && (html === 'none' || !path.endsWith('.html'))) return { file: path, status: 200 }
  if (html === 'none') return undefined
  for (const page of pagesFor(path)) {
    if (!(await exists(page))) continue
    const address = addressOf(page, html)
    if (address === path) return { file: page, status: 200 }
    if (!(await exists(address)) && (await pageAt(address, html, exists)) === page) {
      return { redirect: address }
    }
    // Another page has the address of this one.
    if (page === path) return { file: page, status: 200 }
  }
  return undefined
}

export async function missingPage(
  path: string,
  notFound: AssetSettings['notFound'],
  exists: FileExists,
): Promise<AssetLocation> {
  if (notFound === 'single-page-application') {
    return (await exists('/index.html')) ? { file: '/index.html', status: 200 } : undefined
  }
  if (notFound === 'none') return undefined
  for (let end = path.lastIndexOf('/'); end !== -1; end = path.lastIndexOf('/', end - 1)) {
    const file = `${path.slice(0, end)}/404.html`
    if (await exists(file)) return { file, status: 404 }
    if (end === 0) break
  }
  return undefined
}

/** The candidate files for a path, the best first. */
function pagesFor(path: string): string[] {
  const [ending = ''] = ENDING.exec(path) ?? []
  const name = path.slice(0, path.length - ending.length)
  const pages = name === '' ? [] : [`${name}.html`]
  return ending.startsWith('/')
    ? [`${name}/index.html`, ...pages]
    : [...pages, `${name}/index.html`]
}

function addressOf(page: string, html: Html): string {
  const name = page.replace(/(?:\/index)?\.html$/, '')
  const isFolder = page.endsWith('/index.html')
  if (name === '' || html === 'force-trailing-slash') return `${name}/`
  return isFolder && html === 'auto-trailing-slash' ? `${name}/` : name
}

async function pageAt(
  address: string,
  html: Html,
  exists: FileExists,
): Promise<string | undefined> {
  for (const page of pagesFor(address)) {
    if (addressOf(page, html) === address && (await exists(page))) return page
  }
  return undefined
}
