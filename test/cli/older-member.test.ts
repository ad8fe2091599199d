import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import t from 'tap'
import { errorBody } from '../../src/base/errors.ts'
import { AdminClient } from '../../src/cli/admin/client.ts'

t.test('a member that lacks an operation is said to be older', async (t) => {
  const body = errorBody('ARIES_E_NO_ENDPOINT', 'the admin API has no /api/trials')
  const server = createServer((_, response) =>
    response.writeHead(404).end(JSON.stringify(body)),
  ).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const client = new AdminClient(`127.0.0.1:${(server.address() as AddressInfo).port}`)
  t.teardown(() => client.close().finally(() => server.close()))
  await t.rejects(client.call('trials'), {
    code: 'ARIES_E_NO_ENDPOINT',
    message: /no \/api\/trials, because a member runs an older release .* `aries restart`/,
  })
})
