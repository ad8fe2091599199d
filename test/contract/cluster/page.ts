import { createHash } from 'node:crypto'
import type { Test } from 'tap'
import { request } from 'undici'
import type { TestCluster } from '../../helpers/cluster.ts'

/** The admin port shows the cluster in a browser, and why a worker is where it is. */
export async function seenInBrowser(t: Test, cluster: TestCluster): Promise<void> {
  await fetch(`${cluster.url}/library/page`)
  const url = `http://${cluster.adminAddress}`
  const look = async (path: string, headers: Record<string, string> = {}) => {
    const answer = await request(`${url}${path}`, { headers })
    const policy = String(answer.headers['content-security-policy'])
    return { status: answer.statusCode, policy, text: await answer.body.text() }
  }
  const { status, policy, text } = await look('/')
  t.equal(status, 200)
  t.match(text, /<a href="\?worker=library%2Fpage"><bdi>library\/page</)
  const script = text.slice(text.indexOf('<script>') + 8, text.indexOf('</script>'))
  const hash = createHash('sha256').update(script).digest('base64')
  t.ok(policy.includes(`script-src 'sha256-${hash}'`), 'the browser runs its script, and no other')

  t.match((await look('/?worker=library/page')).text, /library\/page lives on n\d under epoch/)
  t.match((await look('/?worker=library/nobody')).text, /it opens at its first request/)
  t.notMatch((await look('/?contains=nobody')).text, /library\/page/)
  t.equal((await look('/?order=beauty')).status, 400)
  t.equal((await look('/', { origin: 'http://elsewhere.example' })).status, 401)
}
