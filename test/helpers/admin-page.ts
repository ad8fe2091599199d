/** The admin page in Chromium, as an operator sees it. `ARIES_TEST_SCREENSHOTS` names a folder for pictures of it. */
import { join } from 'node:path'
import { type BrowserContextOptions, chromium, type Page } from 'playwright-core'
import { CHROMIUM } from './browser.ts'
import type { Teardown } from './teardown.ts'
import { until } from './until.ts'

export const WIDE = { width: 1280, height: 800 }
export const NARROW = { width: 390, height: 800 }
const PATIENCE_MS = 30_000

export class Tab {
  readonly page: Page
  /** Errors of the script, and what the content security policy has blocked. */
  readonly errors: string[] = []

  constructor(page: Page) {
    this.page = page
    page.on('pageerror', ({ message }) => this.errors.push(message))
    page.on('console', (line) => {
      if (line.text().includes('Content Security Policy')) this.errors.push(line.text())
    })
  }

  /** The visible text of all that matches, with single spaces. */
  async text(selector = 'body'): Promise<string> {
    const texts = await this.page.locator(selector).filter({ visible: true }).allInnerTexts()
    return texts.join(' ').replace(/\s+/g, ' ').trim()
  }

  /** Resolves with the text when it matches. */
  async shows(selector: string, pattern: RegExp): Promise<string> {
    let text = ''
    const matches = async (): Promise<boolean> => {
      text = await this.text(selector)
      if (!pattern.test(text)) throw new Error(`it shows: ${text}`)
      return true
    }
    await until(`${selector} shows ${pattern}`, matches, PATIENCE_MS)
    return text
  }

  /** Resolves when the page has fetched and shown itself again. */
  async refreshed(): Promise<void> {
    for (let i = 0; i < 2; i++)
      await this.page.waitForRequest((each) => each.resourceType() === 'fetch')
  }

  /** Whether something is wider than its place. */
  overflows(): Promise<boolean> {
    return this.page.evaluate(
      `[...document.querySelectorAll('html, .scroll')].some((each) => each.scrollWidth > each.clientWidth)`,
    )
  }

  async screenshots(name: string): Promise<void> {
    const folder = process.env['ARIES_TEST_SCREENSHOTS']
    for (const size of folder ? [NARROW, WIDE] : []) {
      await this.page.setViewportSize(size)
      await this.page.screenshot({
        path: join(folder!, `${name}-${size.width}.png`),
        fullPage: true,
      })
    }
  }
}

/** Resolves with a function that opens tabs. The browser finds no host but 127.0.0.1 and `hosts`. */
export async function startBrowser(t: Teardown, hosts: readonly string[] = []) {
  const known = ['127.0.0.1', ...hosts].map((host) => `, EXCLUDE ${host}`).join('')
  const browser = await chromium.launch({
    executablePath: CHROMIUM!,
    args: [
      '--disable-gpu',
      '--disable-quic',
      '--no-proxy-server',
      `--host-resolver-rules=MAP * ~NOTFOUND${known}`,
    ],
  })
  t.teardown(() => browser.close())
  return async (t: Teardown, url: string, options?: BrowserContextOptions): Promise<Tab> => {
    const context = await browser.newContext({ viewport: WIDE, ...options })
    t.teardown(() => context.close())
    const tab = new Tab(await context.newPage())
    await tab.page.goto(url)
    return tab
  }
}

/** Sends requests at a steady rate, whatever becomes of them, until the test ends or the result is called. */
export function sendSteadily(
  t: Teardown,
  url: string,
  perSecond: number,
  { method = 'GET', timeoutMs = 30_000 } = {},
): () => void {
  const startedMs = performance.now()
  let sent = 0
  const timer = setInterval(() => {
    for (; sent < ((performance.now() - startedMs) * perSecond) / 1_000; sent++) {
      fetch(url, { method, signal: AbortSignal.timeout(timeoutMs) })
        .then((response) => response.arrayBuffer())
        .catch(() => undefined)
    }
  }, 20)
  const stop = (): void => clearInterval(timer)
  t.teardown(stop)
  return stop
}
