import t from 'tap'
import { isConnectPlace, isSubnet } from '../../src/base/address.ts'
import { hashPassword, isPassword, isPasswordHash } from '../../src/base/passwords.ts'
import { PasswordChecks } from '../../src/route/logins/password-checks.ts'
import { compileAddressCheck } from '../../src/route/options/access.ts'
import { requestHead } from './stubs.ts'

t.test('addresses in all of their forms', async (t) => {
  const check = compileAddressCheck({ allow: ['unix', '::1', 'fe80::/10'], deny: ['fe80::5'] })!
  for (const address of ['unix', '::1', 'fe80::1', 'fe80::1%lo']) {
    t.equal(check(address), undefined, address)
  }
  for (const address of ['', '::2', 'fe80::5', '127.0.0.1'])
    t.match(check(address), { status: 403 })
  const mapped = compileAddressCheck({ deny: ['::ffff:10.0.0.0/104'] })!
  t.match(mapped(requestHead('/', [], '10.1.2.3').remoteAddress), { status: 403 })
  t.equal(mapped('unix'), undefined)
  t.equal(mapped('11.1.2.3'), undefined)
  t.match(mapped(''), { status: 403 }, 'its client had left before it was accepted')
})

/** As cheap as a hash may be. */
const hash = (password: string) => hashPassword(password, { ln: 4, r: 1, p: 1 })
t.test('password hashes', async (t) => {
  const one = await hash('Grüße')
  t.match(one, /^\$scrypt\$ln=4,r=1,p=1\$[\w+/]{22}\$[\w+/]{43}$/)
  t.not(await hash('Grüße'), one, 'each has its own salt')
  t.ok(await isPassword('Gru\u0308\u00dfe', one), 'in another form of Unicode')
  t.notOk(await isPassword('Gruße', one))
  // Made with Python's hashlib.
  const other = '$scrypt$ln=4,r=8,p=1$c2FsdHNhbHRzYWx0$09/untC+3Bg44eiJQ8bqhTXgE2ali+ykLaojkJZlF9U'
  t.ok(await isPassword('secret', other))
  for (const wrong of ['secret', `${one}x$`, one.replace('ln=4', 'ln=19').replace('r=1', 'r=99')]) {
    t.notOk(isPasswordHash(wrong), wrong)
  }
})

t.test('checks each password once, and clients take turns', async (t) => {
  const checks = new PasswordChecks()
  const right = await hash('right')
  const first = checks.check('right', right, 'a')
  t.equal(checks.check('right', right, 'b'), first, 'the same check')
  t.equal(await first, true)
  t.equal(checks.check('right', right, 'a'), true, 'known at once')
  t.equal(await checks.check('wrong', right, 'a'), false)
  t.equal(checks.check('wrong', right, 'a'), false)
  const ended: string[] = []
  const guess = async (password: string, client: string): Promise<boolean> => {
    const isRight = await checks.check(password, right, client)
    ended.push(client)
    return isRight
  }
  // One more, because the first is being checked.
  const all = Array.from({ length: 201 }, (_, i) => guess(`${i}`, 'a'))
  t.throws(() => checks.check('one more', right, 'a'), { code: 'ARIES_E_OVERLOADED' })
  all.push(guess('one more', 'b'))
  t.same(new Set(await Promise.all(all)), new Set([false]))
  t.ok(ended.indexOf('b') < 3, 'the other client does not wait for all guesses')
})

t.test('recognises destinations of CONNECT and subnets', async (t) => {
  const places = ['a:1', 'a.b-c.example:65535', '10.0.0.1:22', '[::1]:443', '*.example.com:443']
  t.same(places.filter(isConnectPlace), places)
  const noPlaces = 'a,a:,:1,a:0,a:65536,a b:1,*:1,a.*.b:1,http://a:1,*.[::1]:1,-a:1'.split(',')
  t.same(noPlaces.filter(isConnectPlace), [])
  const subnets = ['10.0.0.0/8', '::/0', '127.0.0.1', 'fd00::/128', '0.0.0.0/0']
  t.same(subnets.filter(isSubnet), subnets)
  const noSubnets = ['', 'a', '10.0.0.0/33', '::1/129', '10.0.0.0/8/8', '10.0.0.0/', '1.2.3']
  t.same(noSubnets.filter(isSubnet), [])
})
