import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { needsLinux } from '../../helpers/platform.ts'

t.test(
  '`aries restart` leaves a member of 0.9.0 alone whose file has a retired value',
  async (t) => {
    // The admin port of 0.9.0, whose status lacks `release`. It carries out no change.
    const cluster = { cluster: 'shop', members: [{ id: 'n1', role: 'node', state: 'alive' }] }
    const status = { id: 'n1', role: 'node', processes: [], notes: [] }
    let answers: Record<string, unknown> = {}
    const server = createServer(({ method, url = '' }, response) => {
      if (method === 'GET') response.end(JSON.stringify(answers[url] ?? []))
      else
        response.writeHead(503).end('{"error":{"code":"ARIES_E_STORE","message":"it has begun"}}')
    }).listen(0, '127.0.0.1')
    await once(server, 'listening')
    t.teardown(() => server.close())
    const admin = `127.0.0.1:${(server.address() as AddressInfo).port}`

    const embedded = `store: \${UNSET}\nclasses: { cart: { lifecycle: embedded } }`
    const refused = (stderr: RegExp) => ({ stdout: /^$/, stderr })
    const begun = { stdout: 'n1 was not restarted: it has begun' }
    for (const [name, text, ofStatus, outcome] of [
      [
        'a value',
        embedded,
        {},
        refused(/nothing was restarted.*n1.*\n.*aries.yaml:2:\d+.*remove the setting/),
      ],
      ['a setting', 'edition: 1', {}, refused(/aries.yaml:1:10: edition: is retired/)],
      ['no retired value', `edition: 2\nunknown: 1\npush: { rollout: "\${A}" }`, {}, begun],
      ['a file that cannot be read', 'edition: [', {}, begun],
      ["today's node, which checks its own file", embedded, { release: null }, begun],
    ] as const) {
      await t.test(name, async (t) => {
        answers = { '/api/cluster': cluster, '/api/status': [{ ...status, ...ofStatus }] }
        const cwd = t.testdir({ config: { 'aries.yaml': text } })
        t.match(await aries(['restart', '--admin', admin], { cwd }), outcome)
      })
    }

    answers = { '/api/cluster': cluster, '/api/status': [status] }
    const elsewhere = { cwd: tmpdir() }
    t.match(
      await aries(['restart', '--admin', admin], elsewhere),
      refused(/nothing was restarted.*n1 has to be checked.*ARIES_CONFIG/),
      'a node whose file cannot be found',
    )

    await t.test('the file and the variables of its process', needsLinux('/proc'), async (t) => {
      const cwd = t.testdir({
        'shop.yaml': `edition: \${EDITION}`,
        'wait.js': 'process.stdin.resume()',
      })
      const args = ['wait.js', 'node', '--id', 'n1', '--config', 'shop.yaml']
      const member = spawn(process.execPath, args, { cwd, env: { EDITION: '1' } })
      t.teardown(() => member.kill())
      answers['/api/status'] = [{ ...status, pid: member.pid }]
      t.match(
        await aries(['restart', '--admin', admin], elsewhere),
        refused(/shop.yaml:1:10: edition: is retired/),
      )
    })
  },
)
