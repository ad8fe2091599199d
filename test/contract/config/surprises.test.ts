/** `aries check` says the truth about settings that do something else than they seem to. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { configFolder } from '../../helpers/config-folder.ts'
import { pairFiles } from '../../helpers/tls.ts'

const upstreams = ['http://127.0.0.1:19001']
const folder = t.testdir({ uploads: {}, public: { storage: t.fixture('symlink', '../uploads') } })

async function check(text: string): Promise<string> {
  const { config } = configFolder(folder, { config: text })
  const { stdout, stderr } = await aries(['check', '--config', config])
  return stdout + stderr
}

t.test('warnings', async (t) => {
  const tls = { certificates: [pairFiles('shop')], ciphers: 'TLS_AES_256_GCM_SHA384' }
  const refused = ['^/uploads/.*/$', '^/(README|INSTALL)', '\\.bak$']
  const routes = [
    ...refused.map((regex) => ({ path: { regex }, respond: { status: 403 } })),
    {
      path: '/install/*',
      upstreams,
      tryFiles: '../public',
      cookieFlags: { id: { sameSite: 'none' } },
    },
  ]
  const said = await check(
    JSON.stringify({ listeners: [{ http: '127.0.0.1:18080', tls }], routes }),
  )
  t.match(said, 'routes[0].path: also covers the paths of files')
  t.match(said, 'routes[1].path: also covers paths of routes[3]')
  t.notMatch(said, 'routes[2].path')
  t.match(said, 'switches TLS 1.2 off')
  t.match(said, 'write `secure: true`')
  t.match(said, 'storage leads out of the folder')
})

t.test('errors', async (t) => {
  const many = Array.from({ length: 3_000 }, (_, i) => `http://127.0.0.1:${i + 1}`)
  const text = `listeners:\n  - http: 127.0.0.1:18080\nroutes:\n  - { path: /*, upstreams: [fastcgi://a:9000, ${many.join(', ')}] }\n`
  const said = await check(text)
  t.match(said, 'uses fastcgi, which Aries does not speak')
  t.match(said, 'more than 3000 upstreams')
  t.match(
    await check('```yaml\nlisteners:\n  - http: 127.0.0.1:18080\n```\n'),
    ':1:1: is a line of Markdown',
  )
})
