/** Three people share a machine: its owner, whose sudo asks for a password, a colleague in the group, and a guest. */
import type { Test } from 'tap'
import { until } from '../../../helpers/until.ts'
import type { Lab } from '../lab.ts'

const CTRL_C = '\x03'

export default async (t: Test, lab: Lab): Promise<void> => {
  const { laptop } = lab
  const server = await lab.server({ login: 'sudo', firewall: false })
  lab.point('shop.example', server)
  await server.run(
    "echo deploy:sesame | chpasswd; echo 'deploy ALL=(ALL) ALL' > /etc/sudoers.d/deploy",
  )
  const get = () => lab.get(`http://${server.address}/`)
  /** Types each text when the terminal shows the words before it. */
  const atTerminal = async (script: string, ...dialogue: [RegExp, string][]) => {
    const { output, type, done } = laptop.start(script, { hasTerminal: true })
    for (const [words, keys] of dialogue) {
      await until(`the terminal shows ${words}`, () => words.test(output()), 60_000).catch(
        (error) => Promise.reject(new Error(`${error.message}: ${output()}`)),
      )
      type(keys)
    }
    return done
  }

  const setup = `aries init && aries setup ${server.login} --domain shop.example && aries push`
  t.match(await atTerminal(setup, [/Password for sudo/, 'sesame\r']), { code: 0 })
  t.equal(await get(), 'hello', 'the three commands ask for the password once')

  await t.test('the files of set-up pass the check, and run on the laptop', async (t) => {
    t.match(await laptop.try('aries check'), { code: 0, stderr: /^$/ })
    const dev = laptop.start('exec aries dev', { hasTerminal: true })
    const serves = async () => (await lab.get('http://127.0.0.1:8080/')) === 'hello'
    await until('aries dev serves', serves, 60_000).catch(() => t.fail(dev.output()))
    dev.type(CTRL_C)
    t.match(await dev.done, { code: 0 })
  })

  await t.test('a console has a terminal, and Ctrl-C undoes a push', async (t) => {
    t.match(
      await atTerminal(
        'aries run -- bash',
        [/\$ $/, 'echo on $(tty); sleep 600\r'],
        [/on \/dev\/pts/, CTRL_C],
        [/\^C[\s\S]*\$ $/, 'exit 0\r'],
      ),
      { code: 0 },
    )
    await laptop.run('sed -i s/hello/again/ server.js')
    const push = laptop.start('exec aries push --trial 1h', { hasTerminal: true })
    await until('the new code is on trial', async () => (await get()) === 'again', 60_000)
    push.type(CTRL_C)
    t.not((await push.done).code, 0)
    t.match(JSON.parse(await laptop.run('aries releases --json'))[0], { outcome: 'undone' })
    t.equal(await get(), 'hello')
  })

  const asGuest = 'export ARIES_SSH_USER=guest;'
  const backup = `${asGuest} echo 'a long passphrase' | aries backup --output ~/shop.backup`
  await t.test('a login in no group gets nothing', async (t) => {
    for (const script of [backup, `${asGuest} aries releases`])
      t.match(await laptop.try(script), { code: 1, stderr: /to be in the group aries/ })
    const onMachine = (script: string) => laptop.try(`ssh guest@${server.address} '${script}'`)
    for (const command of ['status', 'env list', 'logs', 'backup-here send', 'run -- id'])
      t.match(await onMachine(`aries ${command} </dev/null`), { code: /^[^0]/, stdout: /^$/ })
    const folders = '/var/lib/aries /var/log/aries /var/cache/aries /etc/aries/environment'
    t.equal((await onMachine(`find ${folders} -readable`)).stdout, '')
    for (const port of [7300, 7301])
      for (const path of ['/', '/api/cluster', '/metrics']) {
        const request = `exec 3<>/dev/tcp/127.0.0.1/${port}; printf "GET ${path} HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n" >&3; head -1 <&3`
        t.match((await onMachine(request)).stdout, ' 401 ')
      }
  })

  await t.test('the group needs only the repository, for all commands', async (t) => {
    await laptop.try(`${asGuest} aries releases`)
    await server.run('usermod -aG aries guest')
    await laptop.run(`git init -q; echo node_modules >> .gitignore; git add .
      git -c user.name=dev -c user.email=dev@shop.example commit -qm shop; git clone -q . ~/clone
      cd ~/clone; npm ci; ${asGuest} aries keys rotate
      echo 'admin: { monitoring: { from: [${laptop.machine.address}] } }' >> config/aries.yaml
      aries push --trial 0`)
    t.equal(await get(), 'again')
    t.match(await laptop.try(backup), { code: 0 })
    t.match(await lab.get(`http://${server.address}:7900/metrics`), 'aries_')
    await t.rejects(fetch(`http://${server.address}:7900/metrics`), 'not for other addresses')
  })
}
