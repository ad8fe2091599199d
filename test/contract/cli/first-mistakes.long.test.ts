/** A new user's mistakes get advice that needs no manual. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'

t.test('commands of other servers lead to those of Aries', async (t) => {
  t.match(await aries(['backup']), { code: 2, stderr: 'use `aries checkpoint`' })
  t.match(await aries(['check', 'site.yaml']), { code: 2, stderr: 'with --config' })
})

t.test('a setting in the wrong form or file gets the right one', async (t) => {
  const cwd = t.testdir({
    'hello.js': '',
    'aries.yaml': `
listeners: [{ https: 443 }, { http: 127.0.0.1:8443, tls: { cert: a.pem } }]
routes:
  - { path: /hello, task: hello.js }
  - { path: /*, upstreams: [http://127.0.0.1:3000], health: /ready, sticky: true }
virtualAddresses: [10.0.0.100]`,
  })
  const { stderr } = await aries(['check', '--config', 'aries.yaml'], { cwd })
  t.match(stderr, /https: .*for HTTPS, write `http` with `tls/)
  t.match(stderr, /tls\.cert: .*write `tls: \{ certificates/)
  t.match(stderr, /health: .*like `\{ path: \/ready \}`/)
  t.match(stderr, /sticky: .*like `\{ cookie: srv \}`/)
  t.match(stderr, /virtualAddresses: .*belongs in the cluster file/)
  t.match(stderr, /cluster\.yaml: there is no such file; tasks and workers run on nodes/)
})
