import t from 'tap'
import { startAries } from '../../helpers/aries.ts'
import { startFront } from '../../helpers/front.ts'

t.test('a route takes the hash of the first line, also from PowerShell', async (t) => {
  const hashOf = async (input: string): Promise<string> =>
    (await startAries(['hash-password'], { input }).ended).stdout.trim()
  const users = { ann: await hashOf('a b\nx\n'), bob: await hashOf('\ufeffKöln\r\n') }
  const auth = { basic: { users } }
  const front = await startFront(t, { routes: [{ path: '/', auth, respond: {} }] })
  for (const [login, status] of [
    ['ann:a b', 200],
    ['ann:x', 401],
    ['bob:Köln', 200],
  ] as const) {
    t.match(await front.ask('/', { auth: login }), { status }, login)
  }
})
