/** A certificate authority with the least of ACME that a front needs. It asks for no proof. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { json } from 'node:stream/consumers'
import { connect } from 'node:tls'
import type { Test } from 'tap'
import { Authority } from '../helpers/authority.ts'
import { read } from './releases.ts'

export const DOMAIN = 'shop.example'

/** Resolves with the URL of its directory. Its own certificate is `ca.crt` in `folder`. */
export async function serveAcme(t: Test, folder: string): Promise<string> {
  let issued = ''
  const server = createServer(
    new Authority(folder).issue('IP:127.0.0.1'),
    async (request, response) => {
      const at = (path: string): string => `https://${request.headers.host}/${path}`
      const status = ['/order', '/account'].includes(request.url!) ? 201 : 200
      if (request.url === '/finalize') {
        const { payload } = (await json(request)) as { payload: string }
        const { csr } = JSON.parse(Buffer.from(payload, 'base64url').toString()) as { csr: string }
        const sign = 'x509 -req -inform der -CA ca.crt -CAkey ca.key -days 90 -copy_extensions copy'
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
  return `https://127.0.0.1:${(server.address() as AddressInfo).port}/directory`
}

/** The serial number of the certificate at the port. Rejects unless the authority in `folder` issued it. */
export async function serialAt(port: number, folder: string): Promise<string> {
  const socket = connect({
    host: '127.0.0.1',
    port,
    servername: DOMAIN,
    ca: read(folder, 'ca.crt'),
  })
  await once(socket, 'secureConnect')
  const { serialNumber } = socket.getPeerCertificate()
  socket.destroy()
  return serialNumber
}
