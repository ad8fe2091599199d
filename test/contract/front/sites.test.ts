/** One front for several sites and both address families. */
import t from 'tap'
import { aries } from '../../helpers/aries.ts'
import { ask } from '../../helpers/ask.ts'
import { sharedFront } from '../../helpers/front.ts'
import { freePort } from '../../helpers/ports.ts'
import { hasIpv6 } from '../../helpers/servers.ts'

t.test('status tells routes with the same path apart', async (t) => {
  const route = { path: '/*', respond: {} }
  const front = await sharedFront({
    routes: [
      { ...route, host: 'a.example' },
      { ...route, host: 'b.example', methods: ['POST'], headers: { 'x-key': 'secret' } },
    ],
  })
  const { stdout } = await aries(['status', '--admin', front.admin])
  t.match(stdout, /^a\.example\/\* +respond/m)
  t.match(stdout, /^b\.example\/\* \(POST, header x-key\) +respond/m)
})

t.test('IPv4 and IPv6 listeners share a port', { skip: !hasIpv6() && 'needs IPv6' }, async (t) => {
  const port = await freePort()
  const ipv4 = { http: `0.0.0.0:${port}` }
  const ipv6 = { http: `[::]:${port}`, scheme: 'https' }
  const routes = [
    { path: '/*', scheme: 'https', respond: { body: '6' } },
    { path: '/*', respond: { body: '4' } },
  ]
  const reached = async (...listeners: object[]): Promise<string> => {
    await sharedFront({ listeners, routes })
    const texts = ['127.0.0.1', '[::1]'].map((host) =>
      ask(`http://${host}:${port}`, '/', { agent: false }).then(
        ({ text }) => text,
        () => '-',
      ),
    )
    return (await Promise.all(texts)).join('')
  }
  t.equal(await reached(ipv6, ipv4), '46')
  t.equal(await reached(ipv6), '66', 'alone, [::] serves both')
  t.equal(await reached(ipv6, ipv4), '46', 'IPv4 is added by a reload')
  t.equal(await reached(ipv4), '4-')
  t.equal(await reached(ipv4, ipv6), '46', 'IPv6 is added by a reload')
  await reached(ipv4)
  t.equal(await reached(ipv4, { ...ipv6, http: `[::1]:${port}` }), '46')
})
