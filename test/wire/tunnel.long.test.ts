/** The tunnel alone, with a server that stands for an admin port. */
import { createHash, randomBytes } from 'node:crypto'
import { createServer } from 'node:http'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import t from 'tap'
import { tlsKeysOf } from '../../src/base/keys.ts'
import { Agent } from '../../src/base/undici.ts'
import { useSsh } from '../../src/cli/admin/tunnel.ts'
import { acceptTls } from '../../src/net/member-tls.ts'
import { adminConnector } from '../../src/wire/admin-connector.ts'
import { tokenOf } from '../helpers/admin.ts'
import { MAIN } from '../helpers/aries.ts'
import { listen } from '../helpers/servers.ts'
import { NEEDS_SSHD, SshLab } from '../helpers/sshd.ts'
import { until } from '../helpers/until.ts'

const KEY = 'the key that stays on the machine'
const PIECE = randomBytes(65_536)

function* pieces(count: number) {
  for (let i = 0; i < count; i++) yield PIECE
}

t.test('carries requests side by side', { ...NEEDS_SSHD, timeout: 300_000 }, async (t) => {
  const uploads = { begun: 0, whole: 0, cut: 0 }
  const server = createServer((request, response) => {
    if (request.url === '/endless')
      pipeline(pieces(Number.POSITIVE_INFINITY), response).catch(() => {})
    else if (request.url === '/half') response.write('half', () => response.destroy())
    else if (request.method === 'GET') response.end(request.headers['aries-auth'])
    else {
      uploads.begun++
      const hash = createHash('sha256')
      request.on('data', (piece) => hash.update(piece))
      request.on('end', () => response.end(hash.digest('hex')))
      request.on('close', () => uploads[request.complete ? 'whole' : 'cut']++)
    }
  })
  acceptTls(server, { tlsKeys: tlsKeysOf([KEY]) })
  const { port } = await listen(t, server)
  const lab = new SshLab(t)
  process.env['PATH'] = lab.PATH
  const config = lab.write('aries.yaml', `key: ${KEY}\nadmin: { port: ${port} }\n`)
  lab.write('there/aries', `#!/bin/sh\nexec ${process.execPath} ${MAIN} "$@" --config ${config}\n`)
  const host = await lab.host('a', { server: `SetEnv PATH=${lab.folder}/there:/usr/bin:/bin` })
  const origin = `http://${await useSsh(['a'])}`
  const agent = new Agent({ connect: adminConnector(() => ({ keys: [] }), 30_000), allowH2: false })
  t.teardown(() => agent.destroy())
  const get = (path: string, at = origin) => agent.request({ origin: at, path, method: 'GET' })
  const text = async (path: string) => (await get(path)).body.text()
  const post = async (count: number) => {
    const body = Readable.from(pieces(count))
    return (await agent.request({ origin, path: '/', method: 'POST', body })).body.text()
  }

  const unread = await get('/endless')
  unread.body.on('error', () => {})
  const hash = createHash('sha256')
  for (const piece of pieces(500)) hash.update(piece)
  t.equal(await post(500), hash.digest('hex'), 'a response that nobody reads holds nothing up')
  const tokens = new Set<string>()
  for (let i = 0; i < 10; i++)
    for (const token of await Promise.all(Array.from({ length: 20 }, () => text('/'))))
      tokens.add(token)
  t.strictSame([...tokens], [tokenOf(KEY)['aries-auth']], 'each request gets the token')
  await t.rejects(text('/half'), 'a response that is cut off fails')
  await t.rejects(get('/', 'http://127.0.0.1:1'), { code: 'ECONNREFUSED' })

  for (let i = 1; i <= 5; i++) {
    const failing = t.rejects(post(Number.POSITIVE_INFINITY))
    await until('the upload runs', () => uploads.begun > i)
    host.cut()
    await failing
  }
  await until('the server has seen the cuts', () => uploads.cut === 5)
  t.equal(uploads.whole, 1, 'an upload that is cut off does not seem complete')
  t.ok(await text('/'), 'the next request logs in again')
})
