/** A server is lost, and a bare one takes its place. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

const COUNTER = `import { Worker } from 'aries'
export default class extends Worker {
  fetch() {
    this.state.set('n', (this.state.get('n') ?? 0) + 1)
    return Response.json(this.state.get('n'))
  }
}`
const ROUTES = `routes:
  - { path: /counter/:key, worker: ../counter.js }
  - { path: /colour, respond: { body: '\${COLOUR:-none}' } }
`
const PASSPHRASE = "echo 'a long passphrase'"

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const [lost, bare] = await Promise.all([lab.server(), lab.server({ login: 'sudo' })])
  lab.point('shop.example', lost)
  await laptop.run('aries init')
  const config = laptop.read('config/aries.yaml').replace('routes:\n', ROUTES)
  await laptop.write({ 'counter.js': COUNTER, 'config/aries.yaml': config })
  await laptop.run(`aries setup ${lost.login} --domain shop.example`)
  await lost.run('echo COLOUR=green >> /etc/aries/environment')
  await laptop.run('aries push --trial 0; echo secret | aries env set TOKEN --trial 0')
  const get = (path: string): Promise<string> => lab.get(`https://shop.example${path}`)
  await until('HTTPS serves', async () => (await get('/')) === 'hello')
  t.equal(await get('/counter/a'), '1')
  const certificate = `openssl s_client -connect shop.example:443 </dev/null 2>/dev/null | openssl x509 -noout -serial`
  const serial = await laptop.run(certificate)

  t.match(await lost.run('systemctl list-timers'), 'aries-backup.timer')
  t.match(
    await lost.run("systemctl start aries-backup; stat -c '%U %a %n' /var/backups/aries/*"),
    /^aries 600 \S+\/\d{4}-\d\d-\d\d\.db$/,
    'the machine backs its store up',
  )
  await laptop.run(`${PASSPHRASE} | aries backup --output ~/shop.backup`)
  const key = await lost.run('cat /etc/aries/aries.key')
  const restore = (login: string, file = 'shop.backup'): string =>
    `${PASSPHRASE} | aries setup ${login} --restore ~/${file}`
  t.match((await laptop.try(restore(lost.login))).stderr, /onto a bare machine/)
  t.equal(await get('/counter/a'), '2', 'a machine with a site is left alone')
  await lost.cutPower()

  const wrong = await laptop.try(`echo wrong | aries setup ${bare.login} --restore ~/shop.backup`)
  t.match(wrong.stderr, /passphrase does not open/)
  t.not((await bare.try('ls /etc/aries')).code, 0, 'that has changed nothing')
  await laptop.run('head -c -100 ~/shop.backup > ~/cut.backup')
  t.match((await laptop.try(restore(bare.login, 'cut.backup'))).stderr, /incomplete or damaged/)
  t.match((await laptop.try('aries setup')).stderr, /--restore/, 'it makes no second key')

  const cutOff = laptop.start(restore(bare.login))
  await until('it restores', () => /\] \S+ restore/.test(cutOff.output()))
  await until('it writes', async () => (await bare.try('ls /var/lib/aries/restored')).code === 0)
  await bare.cutPower()
  cutOff.kill()
  await bare.boot()
  t.comment(await laptop.run(`exec 2>&1; ${restore(bare.login)}`))

  lab.point('shop.example', bare)
  await until('the site serves without a push', async () => (await get('/')) === 'hello')
  t.equal(await laptop.run(certificate), serial, 'with the same certificate')
  t.same([await get('/env/TOKEN'), await get('/colour')], ['secret', 'green'], 'and variables')
  t.equal(await get('/counter/a'), '2', 'workers have the state of the backup')
  t.equal(await bare.run('cat /etc/aries/aries.key'), key)
  t.equal((await laptop.try(`grep -rlF -e '${key}' ~ /tmp 2>/dev/null`)).stdout, '')

  t.match(await laptop.run(restore(bare.login)), 'nothing to do')
  t.equal(await get('/counter/a'), '3', 'a second run takes nothing back')
  await laptop.run("sed -i 's/hello/again/' server.js; aries push --trial 0")
  t.equal(await get('/'), 'again', 'pushes reach the new machine')
}
