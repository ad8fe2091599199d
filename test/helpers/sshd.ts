/** OpenSSH's server on loopback, with keys and a configuration of its own, and an `ssh` that knows it. */
import { execFileSync, spawn } from 'node:child_process'
import * as fs from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { tmpdir, userInfo } from 'node:os'
import { join } from 'node:path'
import { listen } from './servers.ts'
import type { Teardown } from './teardown.ts'

const SSHD = '/usr/sbin/sshd'
export const NEEDS_SSHD = { skip: !fs.existsSync(SSHD) && 'needs the package openssh-server' }

export interface SshHost {
  /** How many connections it has accepted. */
  logins: number
  /** It accepts connections, and says nothing. */
  isSilent: boolean
  readonly port: number
  /** Breaks its connections. */
  cut(): void
}

export class SshLab {
  readonly folder = fs.mkdtempSync(join(tmpdir(), 'aries-sshd-'))
  /** For the client. It finds an `ssh` that reads only the files of this lab. */
  readonly PATH = `${this.folder}/bin:${process.env['PATH']}`
  readonly #t: Teardown

  constructor(t: Teardown) {
    this.#t = t
    t.teardown(() => fs.rmSync(this.folder, { recursive: true }))
    // The sshd of root confines its children there.
    if (process.getuid!() === 0) fs.mkdirSync('/run/sshd', { recursive: true })
    for (const name of ['host', 'user'])
      execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', join(this.folder, name)])
    this.write('known_hosts', `lab ${fs.readFileSync(join(this.folder, 'host.pub'), 'utf8')}`)
    this.write('config', '')
    this.write('bin/ssh', `#!/bin/sh\nexec /usr/bin/ssh -F ${this.folder}/config "$@"\n`)
  }

  write(name: string, text: string): string {
    const file = join(this.folder, name)
    fs.mkdirSync(join(file, '..'), { recursive: true })
    fs.writeFileSync(file, text, { mode: 0o700 })
    return file
  }

  /** Adds an alias. `server` and `client`: lines of configuration, which win over those of the lab. */
  async host(alias: string, { server = '', client = '' } = {}): Promise<SshHost> {
    const { folder } = this
    const config = this.write(
      `${alias}.conf`,
      `${server}\nHostKey ${folder}/host\nAuthorizedKeysFile ${folder}/user.pub\nStrictModes no\nUsePAM no\nPasswordAuthentication no\nKbdInteractiveAuthentication no\nKexAlgorithms curve25519-sha256\n`,
    )
    const sockets = new Set<Socket>()
    const listener = createServer({ noDelay: true }, (socket) => {
      host.logins++
      sockets.add(socket.on('error', () => {}))
      if (host.isSilent) return
      const sshd = spawn(SSHD, ['-i', '-q', '-f', config], { stdio: ['pipe', 'pipe', 'ignore'] })
      socket.on('close', () => sshd.stdin.end()).pipe(sshd.stdin.on('error', () => {}))
      sshd.stdout.pipe(socket)
    })
    const cut = (): void => {
      for (const socket of sockets) socket.destroy()
    }
    const { port } = await listen(this.#t, listener)
    this.#t.teardown(cut)
    const host: SshHost = { logins: 0, isSilent: false, port, cut }
    fs.appendFileSync(
      join(folder, 'config'),
      `Host ${alias}\n${client}\nHostName 127.0.0.1\nPort ${port}\nUser ${userInfo().username}\nHostKeyAlias lab\nIdentityFile ${folder}/user\nIdentitiesOnly yes\nUserKnownHostsFile ${folder}/known_hosts\n`,
    )
    return host
  }
}
