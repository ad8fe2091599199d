import t from 'tap'
import { browse, noBrowser, runInPage } from '../../helpers/browser.ts'
import { sharedFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'

t.test('a browser lets a page read responses as `cors` allows', { skip: noBrowser }, async (t) => {
  const target = await serve(t, (req, res) => res.setHeader('X-Total', '7').end(req.method))
  const upstreams = [target.url]
  const routes = [
    { path: '/open', upstreams, cors: { origins: ['*'], exposeHeaders: ['X-Total'] } },
    { path: '/foreign', upstreams, cors: { origins: ['https://app.example'] } },
    { path: '/*', upstreams },
  ]
  const { url } = await sharedFront({ routes })
  const script = `
    const ask = async (path) => {
      const options = { method: 'PUT', headers: { 'x-own': '1' } }
      const response = await fetch('${url}' + path, options)
      return await response.text() + response.headers.get('x-total')
    }
    const results = await Promise.allSettled(['/open', '/foreign', '/else'].map(ask))
    return results.map(({ value, reason }) => value ?? reason.name).join(' ')`
  t.equal(await runInPage(t, script), 'PUT7 TypeError TypeError')
})

t.test('a browser can open an app at any of its paths', { skip: noBrowser }, async (t) => {
  const script = 'document.body.textContent = location.pathname'
  const page = '<body><script type="module" src="/assets/app.mjs"></script>'
  const files = t.testdir({ 'index.html': page, assets: { 'app.mjs': script } })
  const routes = [{ path: '/*', files, fallback: 'index.html' }]
  const { url } = await sharedFront({ routes })
  t.equal(await browse(`${url}/users/ann.smith`), '/users/ann.smith')
})
