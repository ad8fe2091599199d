import { randomBytes } from 'node:crypto'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import t from 'tap'
import { Ssh } from '../../src/wire/ssh/ssh.ts'
import { NEEDS_SSHD, SshLab } from '../helpers/sshd.ts'

t.test('runs commands by the ssh of the system', NEEDS_SSHD, async (t) => {
  const lab = new SshLab(t)
  process.env['PATH'] = lab.PATH
  const shell = lab.write(
    'shell',
    '#!/bin/sh\necho Welcome; echo noise >&2\n[ "$SSH_ORIGINAL_COMMAND" = sh ] && exec sh\n',
  )
  const host = await lab.host('server', {
    server: `ForceCommand ${shell}`,
    client: 'RemoteCommand tmux\nRequestTTY force',
  })
  const ssh = await Ssh.to('server')
  t.equal(ssh.hostName, '127.0.0.1')

  const words = ["it's", 'a b', '$HOME', '`id`', '!x', 'two\nlines', '\\', '*', '', '-n', 'ü']
  t.strictSame(
    await ssh.run(['printf', '[%s]', ...words]),
    { code: 0, stdout: words.map((word) => `[${word}]`).join(''), stderr: '' },
    'arguments stay text, and what the login shell prints is dropped',
  )
  const lines: string[] = []
  t.match(
    await ssh.run(['sh', '-c', 'cat; echo no >&2; exit 3'], {
      input: 'a\nb\n',
      onLine: (line) => lines.push(line),
    }),
    { code: 3, stdout: 'a\nb\n', stderr: /no$/ },
  )
  t.strictSame(lines, ['a', 'b'])
  await t.rejects(ssh.output(['ls', '/nowhere']), /ls has ended with code \d on server: .*nowhere/)

  const bytes = randomBytes(8_000_000)
  const remote = await ssh.start(['cat'])
  remote.stdin.end(bytes)
  t.ok(bytes.equals(await buffer(remote.stdout)), 'streams pass unchanged')
  const input: Readable = new Readable({ read: () => input.destroy(new Error('no disk')) })
  await t.rejects(ssh.run(['cat'], { input }), /no disk/)
  t.equal(host.logins, 1, 'all share one connection')
  await ssh.disconnect()
  const waiting = await ssh.start(['cat'])
  t.equal(host.logins, 2)
  host.cut()
  await t.rejects(waiting.ended, { code: 'ARIES_E_SSH', message: /ssh server was cut off/ })

  await lab.host('jump')
  await lab.host('behind', { client: 'ProxyJump jump' })
  t.equal(await (await Ssh.to('behind')).output(['pwd']), '/\n')

  await lab.host('unknown', { client: 'HostKeyAlias other' })
  await t.rejects((await Ssh.to('unknown')).run(['true']), /accept its host key once/)
  await t.rejects(
    (await Ssh.to('nobody@jump')).run(['true']),
    /ssh nobody@jump has failed: .*Permission denied.*ARIES_SSH_USER/,
  )
})

t.test('takes no destination that ssh or a shell could misread', async (t) => {
  for (const text of ['-oProxyCommand=x', 'root@-x', 'a b', 'a;b', '$(id)', '', 'host:22', 'a\n'])
    await t.rejects(Ssh.to(text), { code: 'ARIES_E_USAGE' }, JSON.stringify(text))
})
