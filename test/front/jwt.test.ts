import { join } from 'node:path'
import { exportJWK, generateKeyPair, SignJWT } from 'jose'
import t from 'tap'
import { loadConfig } from '../../src/config/load.ts'
import { AuthClient } from '../../src/front/routes/auth-client.ts'
import { compileAuth } from '../../src/route/options/access.ts'
import { serve } from '../helpers/servers.ts'
import { requestHead } from './stubs.ts'

t.test('a stored release without `audience` gets a warning, and locks no user out', async (t) => {
  const { publicKey, privateKey } = await generateKeyPair('ES256')
  const keys = [await exportJWK(publicKey)]
  const { url } = await serve(t, (_, res) => res.end(JSON.stringify({ keys })))
  const settings = {
    listeners: [{ http: '127.0.0.1:8080' }],
    routes: [{ path: '/', respond: {}, auth: { jwt: { jwks: url } } }],
  }
  const file = join(t.testdir({ 'aries.yaml': JSON.stringify(settings) }), 'aries.yaml')
  const { routes, upgradeNotes } = await loadConfig(file, { env: {}, isStored: true })
  t.match(upgradeNotes, [/has no `audience`/, /has no `issuer`/])
  const context = { http: new AuthClient(), shared: <T>(Kind: new () => T) => new Kind() }
  const auth = compileAuth(routes[0]!.auth!, context)
  for (const claims of [{}, { aud: 'shop' }]) {
    const token = new SignJWT(claims).setProtectedHeader({ alg: 'ES256' }).setExpirationTime('1h')
    const head = requestHead('/', [`Authorization: Bearer ${await token.sign(privateKey)}`])
    t.equal((await auth.check(head)).refusal, undefined)
  }
})
