/** A certificate authority with the least of ACME that a front needs. It asks for no proof. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { connect } from 'node:tls'
import type { Test } from 'tap'
import { Authority } from '../helpers/authority.ts'

export const DOMAIN = 'shop.example'
const ISSUER = 'test-acme'

/** Its certificates last a hundred years, because archives keep them. */
export async function serveAcme(t: Test): Promise<{ directory: string; caFile: string }> {
  const folder = mkdtempSync(join(tmpdir(), 'aries-acme-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  let issued = ''
  const server = createServer(
    new Authority(folder, ISSUER).issue('IP:127.0.0.1'),
    async (request, response) => {
      const at = (path: string): string => `https://${request.headers.host}/${path}`
      const status = ['/order', '/account'].includes(request.url!) ? 201 : 200
      if (request.url === '/finalize') {
        const { payload } = (await json(request)) as { payload: string }
        const { csr } = JSON.parse(Buffer.from(payload, 'base64url').toString()) as { csr: string }
        const sign =
          'x509 -req -inform der -CA ca.crt -CAkey ca.key -days 36500 -copy_extensions copy'
        const input = Buffer.from(csr, 'base64url')
        issued = String(
          execFileSync('openssl', sign.split(' '), { cwd: folder, input, stdio: 'pipe' }),
        )
      }
      // One document serves as directory, account and order.
      const directory = { newNonce: at('nonce'), newAccount: at('account'), newOrder: at('order') }
      const order = { authorizations: [], finalize: at('finalize'), certificate: at('chain') }
      const document = { ...directory, ...order, status: 'valid' }
      response.writeHead(status, { 'replay-nonce': 'nonce', location: at('state') })
      response.end(request.url === '/chain' ? issued : JSON.stringify(document))
    },
  )
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => server.close().closeAllConnections())
  const { port } = server.address() as AddressInfo
  return { directory: `https://127.0.0.1:${port}/directory`, caFile: join(folder, 'ca.crt') }
}

/** Of the certificate at the port. Rejects unless the authority above has issued it. */
export async function fingerprintAt(port: number): Promise<string> {
  const socket = connect({ host: '127.0.0.1', port, servername: DOMAIN, rejectUnauthorized: false })
  await once(socket, 'secureConnect')
  const { fingerprint256, issuer } = socket.getPeerCertificate()
  socket.destroy()
  if (issuer.CN !== ISSUER) throw new Error(`the certificate is from ${issuer.CN}`)
  return fingerprint256
}
