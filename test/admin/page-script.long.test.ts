/** The script of the page in Chromium, with a server in place of a member. */
import t from 'tap'
import { html } from '../../src/admin/html.ts'
import { documentOf, PAGE_HEADERS } from '../../src/admin/page-document.ts'
import { REFRESH } from '../../src/admin/page-script.ts'
import { startBrowser } from '../helpers/admin-page.ts'
import { noBrowser } from '../helpers/browser.ts'
import { serve } from '../helpers/servers.ts'

t.test('a large page refreshes less often', { skip: noBrowser }, async (t) => {
  const timesMs: number[] = []
  const { url } = await serve(t, (_, response) => {
    const content = html`<main>${timesMs.push(performance.now())}</main><p hidden>${'x'.repeat(REFRESH.largeLength)}</p>`
    response.writeHead(200, PAGE_HEADERS).end(documentOf({ title: 'a', content, member: 'f1' }))
  })
  const tab = await (await startBrowser(t))(t, url)
  await tab.shows('main', /^[5-9]$/)
  t.ok(timesMs[4]! - timesMs[2]! > 3 * REFRESH.usualMs)
  t.same(tab.errors, [])
})
