/** What is around the content of each page, and the page for an error. */
import { createHash } from 'node:crypto'
import type { AriesError } from '../base/errors.ts'
import { Html, html, prose } from './html.ts'
import { SCRIPT } from './page-script.ts'
import { STYLE } from './page-style.ts'

/** No foreign code runs in the page, and no other page can embed it. */
const POLICY = [
  "default-src 'none'",
  "style-src 'unsafe-inline'",
  `script-src 'sha256-${createHash('sha256').update(SCRIPT).digest('base64')}'`,
  "connect-src 'self'",
  'img-src data:',
  "form-action 'self'",
  "frame-ancestors 'none'",
  "base-uri 'none'",
].join('; ')

export const PAGE_HEADERS = {
  'content-type': 'text/html; charset=utf-8',
  'content-security-policy': POLICY,
  'referrer-policy': 'no-referrer',
  'x-content-type-options': 'nosniff',
}

interface Document {
  readonly title: string
  readonly content: Html
  /** The member that answers. Undefined: the page does not refresh itself. */
  readonly member?: string | undefined
}

export function documentOf({ title, content, member }: Document): string {
  return html`<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>${title}</title>
<link rel="icon" href="data:,">
<style>${new Html(STYLE)}</style>
<script>${new Html(SCRIPT)}</script>
<p id="old" role="alert" hidden></p>
<div id="page"${member === undefined ? '' : html` data-member="${member}"`}>${content}</div>
</html>
`.text
}

export interface Circumstances {
  /** The browser has been asked for `admin.password`. */
  readonly canLogIn?: boolean
  /** The member, if it has nothing to serve yet. The page changes by itself when it has. */
  readonly waiting?: string
}

export function errorPage(error: AriesError, { canLogIn = false, waiting }: Circumstances): string {
  const [title, advice] = waiting
    ? ['Nothing is served yet', prose(error.message)]
    : adviceFor(error, canLogIn)
  const detail = waiting
    ? 'This page then shows the product by itself.'
    : `${error.code}: ${error.message}`
  const content = html`<main><section class="card warm"><h1>${title}</h1><p>${advice}</p>
<p><small>${prose(detail)}</small></p></section></main>`
  return documentOf({ title: `${title} · Aries`, content, member: waiting })
}

function adviceFor({ code }: AriesError, canLogIn: boolean): [string, Html] {
  if (canLogIn) {
    const advice = html`<a href="">Try again</a> with any user name, and the password that <code>admin.password</code> sets.`
    return ['The password is wrong or missing', advice]
  }
  if (code === 'ARIES_E_UNAUTHORIZED')
    return ['This page is closed to your browser', prose('Run `aries page` in your project.')]
  return [
    'This page cannot be shown',
    html`Correct the address, or <a href="./">open the overview</a>.`,
  ]
}
