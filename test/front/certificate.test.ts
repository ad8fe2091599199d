import { createPrivateKey, X509Certificate } from 'node:crypto'
import { copyFileSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { mock } from 'node:test'
import { createSecureContext } from 'node:tls'
import t from 'tap'
import { readCaCertificates, readCertificate, validityProblem } from '../../src/base/certificate.ts'
import { createLogger } from '../../src/base/log.ts'
import { Certificates, checkCertificates } from '../../src/front/listeners/certificates.ts'
import { pairFiles, tlsFile } from '../helpers/tls.ts'
import { log, testConfig } from './stubs.ts'

const text = (name: string): string => readFileSync(tlsFile(name), 'utf8')

const SHOP = text('shop.pem')
const KEY = text('shop.key')

t.test('reads certificates in all common formats', async (t) => {
  const folder = t.testdir()
  const files = { cert: join(folder, 'cert'), key: join(folder, 'key') }
  const utf16 = (part: string): Buffer => Buffer.from(`\ufeff${part}`, 'utf16le')
  const pkcs8 = createPrivateKey(KEY).export({ type: 'pkcs8', format: 'pem' }).toString()
  const crlf = (part: string): string => part.replaceAll('\n', '\r\n')
  const variants: Record<string, [cert: string | Buffer, key: string | Buffer]> = {
    'the issuer first': [text('ca.pem') + SHOP, KEY],
    'without a line end between': [text('ca.pem').trim() + SHOP.trim(), KEY],
    'by Windows, put together': [`\ufeff${crlf(text('ca.pem'))}\ufeff${crlf(SHOP)}`, crlf(KEY)],
    'UTF-16': [utf16(SHOP), utf16(KEY)],
    'PKCS #8, and the key beside its certificate': [SHOP, SHOP + pkcs8],
    'several keys': [SHOP, text('any.key') + KEY],
  }
  for (const [name, [cert, key]] of Object.entries(variants)) {
    writeFileSync(files.cert, cert)
    writeFileSync(files.key, key)
    const read = await readCertificate(files)
    t.equal(new X509Certificate(read.cert).subject, new X509Certificate(SHOP).subject, name)
    t.ok(createSecureContext({ cert: read.cert, key: read.key }))
  }
  writeFileSync(files.cert, `\ufeff${crlf(text('ca.pem'))}`)
  t.ok(new X509Certificate(await readCaCertificates(files.cert)).ca)
})

t.test('refuses unreadable certificates and keys with the reason', async (t) => {
  const folder = t.testdir()
  const files = { cert: join(folder, 'cert'), key: join(folder, 'key') }
  const locked = { format: 'pem', cipher: 'aes-128-cbc', passphrase: 'abcd' } as const
  const key = createPrivateKey(KEY)
  const der = new X509Certificate(SHOP).raw
  const wrong: [cert: string | Buffer, key: string | Buffer, message: RegExp][] = [
    [SHOP, key.export({ type: 'pkcs8', ...locked }), /key .*key cannot be used: .* passphrase/],
    [SHOP, key.export({ type: 'sec1', ...locked }), /passphrase, .*openssl pkey/],
    [der, KEY, /certificate .*cert cannot be used: it is DER/],
    [KEY, KEY, /it is a .*PRIVATE KEY/],
    [SHOP, SHOP, /key .* it is a CERTIFICATE/],
    ['', KEY, /no PEM/],
    [SHOP, text('any.key'), /it is not the certificate of the key in .*key/],
  ]
  for (const [cert, key, message] of wrong) {
    writeFileSync(files.cert, cert)
    writeFileSync(files.key, key)
    await t.rejects(readCertificate(files), { code: 'ARIES_E_CONFIG', message })
  }
})

t.test('each process makes session ticket keys, and replaces them daily', async (t) => {
  mock.timers.enable({ apis: ['setInterval'] })
  t.teardown(() => mock.timers.reset())
  const certificates = [pairFiles('shop')]
  const users = testConfig({
    listeners: [{ http: '127.0.0.1:0', tls: { certificates } }],
    routes: [{ path: '/*', respond: { status: 204 } }],
  })
  const keysOf = (of: Certificates): string =>
    String(of.terms.get('127.0.0.1:0')?.ticketKeys.join())
  let changes = 0
  const first = new Certificates({ log, changed: () => changes++ })
  const second = new Certificates({ log, changed: () => {} }, { certificates: first.held })
  for (const each of [first, second]) {
    await each.load(users)
    each.start()
    t.teardown(() => each.stop())
  }
  const before = keysOf(first)
  t.equal(before, keysOf(first))
  t.not(before, keysOf(second))
  mock.timers.tick(86_400_000)
  t.not(before, keysOf(first))
  t.equal(changes, 1)
})

t.test('keeps a valid certificate until there is another valid one', async (t) => {
  const folder = t.testdir()
  const files = { cert: join(folder, 'cert'), key: join(folder, 'key') }
  const put = (name: string): void => {
    copyFileSync(pairFiles(name).cert, files.cert)
    copyFileSync(pairFiles(name).key, files.key)
  }
  const users = testConfig({
    listeners: [{ http: '127.0.0.1:0', tls: { certificates: [files] } }],
    routes: [{ path: '/*', respond: { status: 204 } }],
  })
  const lines: string[] = []
  const logger = createLogger({ role: 'cli', id: 't' }, 'info', { write: (l) => lines.push(l) })
  const deps = { log: logger, changed: () => {} }
  const certificates = new Certificates(deps)
  put('shop')
  await certificates.load(users)
  const [{ untilMs } = { untilMs: 0 }] = certificates.ends()
  t.strictSame(certificates.notes(), [])
  const now = t.intercept(Date, 'now', { value: () => untilMs - 13 * 86_400_000 })
  t.match(certificates.notes(), [/of shop\.example expires on 21\d\d-/], 'its end is near')
  t.match(await checkCertificates(users), [/expires on/])
  now.restore()

  put('expired')
  await t.rejects(checkCertificates(users), { message: /cert cannot be used: it expired on/ })
  await certificates.load(users)
  t.equal(certificates.ends()[0]?.untilMs, untilMs, 'the old one is in use')
  t.match(certificates.notes(), [/it expired on .*; the old one stays in use/])
  t.match(lines.join(), /it expired on .* not replaced/)
  const successor = new Certificates(
    { log, changed: () => {} },
    { certificates: certificates.held },
  )
  await successor.load(users)
  t.equal(successor.ends()[0]?.untilMs, untilMs, 'also in the process that comes after')

  put('any')
  await certificates.load(users)
  t.match(certificates.notes(), [
    /it is for \*?\.?any\.example, and the certificate in use is for shop\.example/,
  ])
  put('next')
  await certificates.load(users)
  t.strictSame(certificates.notes(), [])

  put('expired')
  const fresh = new Certificates(deps)
  await fresh.load(users)
  t.match(fresh.notes(), [/is not valid: it expired on/], 'a start has nothing better')
  put('shop')
  await fresh.load(users)
  t.strictSame(fresh.notes(), [])
})

t.test('finds certificates that are expired, not yet valid or for other uses', async (t) => {
  const day = 86_400_000
  const about = { cert: '', key: '', names: [], subject: 'a', isSelfSigned: false }
  const it = { ...about, fromMs: 0, untilMs: 90 * day, usages: undefined }
  t.notOk(validityProblem(it, true, day))
  t.match(validityProblem(it, true, 90 * day), /expired on 1970-04-01/)
  t.match(validityProblem({ ...it, fromMs: day }, true, 0), /valid only from 1970-01-02/)
  const client = { ...it, usages: ['1.3.6.1.5.5.7.3.2'] }
  t.match(validityProblem(client, true, day), /not for servers/)
  t.notOk(validityProblem(client, false, day))
})
