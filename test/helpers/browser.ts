/** Chromium as a client, where it is installed. It talks to this machine only. */
import { execFile, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { promisify } from 'node:util'
import { exitOf } from './exit.ts'
import { serve } from './servers.ts'
import type { Teardown } from './teardown.ts'

export const CHROMIUM = ['chromium', 'google-chrome']
  .flatMap((name) =>
    (process.env['PATH'] ?? '').split(delimiter).map((folder) => join(folder, name)),
  )
  .find((file) => existsSync(file))

/** Why tests with a browser are skipped; false when they run. */
export const noBrowser = CHROMIUM === undefined && 'there is no Chromium'

const RESOLVER = '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1'
const FLAGS = [
  '--headless',
  '--no-sandbox',
  '--no-first-run',
  '--disable-gpu',
  '--disable-background-networking',
  '--disable-component-update',
  RESOLVER,
]
const TIMEOUT_MS = 60_000

/** Opens `url` and returns the text of the page after its scripts have run. It cannot wait for WebSockets. */
export function browse(url: string): Promise<string> {
  return withProfile(async (profile) => {
    const args = [...FLAGS, profile, '--virtual-time-budget=10000', '--dump-dom', url]
    const { stdout } = await promisify(execFile)(CHROMIUM!, args, { timeout: TIMEOUT_MS })
    return /<body[^>]*>(.*)<\/body>/s.exec(stdout)?.[1]?.trim() ?? stdout
  })
}

/** Runs `script` in a page of another origin, and returns the text that it resolves to. `host`: it may reach that one, too, whatever its certificate. */
export async function runInPage(
  t: Teardown,
  script: string,
  { host, timeoutMs = TIMEOUT_MS }: { readonly host?: string; readonly timeoutMs?: number } = {},
): Promise<string> {
  const told = Promise.withResolvers<string>()
  const { port } = await serve(t, async (request, response) => {
    if (request.method === 'POST') told.resolve(await text(request))
    response.setHeader('Content-Type', 'text/html')
    response.end(`<script type=module>
      const result = await (async () => { ${script} })().catch(String)
      await fetch('/', { method: 'POST', body: result })
    </script>`)
  })
  return withProfile(async (profile) => {
    const other = host
      ? [`${RESOLVER}, EXCLUDE ${host}`, '--ignore-certificate-errors', '--no-proxy-server']
      : []
    const args = [...FLAGS, ...other, profile, `http://127.0.0.1:${port}/`]
    const browser = spawn(CHROMIUM!, args, { stdio: 'ignore' })
    const timer = setTimeout(() => told.reject(new Error('the page does not answer')), timeoutMs)
    try {
      return await told.promise
    } finally {
      clearTimeout(timer)
      browser.kill()
      await exitOf(browser)
    }
  })
}

/** `run` gets the option for a profile of its own. */
async function withProfile<T>(run: (option: string) => Promise<T>): Promise<T> {
  const profile = await mkdtemp(join(tmpdir(), 'aries-browser-'))
  try {
    return await run(`--user-data-dir=${profile}`)
  } finally {
    await rm(profile, { recursive: true, force: true, maxRetries: 5 })
  }
}
