/** What a scenario works with: a laptop, bare servers, names, and a certificate authority. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { serveDns, type Zone } from '../../helpers/dns-server.ts'
import { leash } from '../../helpers/leash.ts'
import type { Teardown } from '../../helpers/teardown.ts'
import type { Image } from '../debian.ts'
import type { LoadReport } from '../fixtures/steady-load.ts'
import { type Authority, startAuthority } from './authority.ts'
import { Laptop } from './laptop.ts'
import { Machine, SWITCH_ADDRESS } from './machine.ts'

export interface LabInit {
  readonly work: string
  /** Of servers. */
  readonly image: Image
  readonly isClone: boolean
}

interface ServerInit {
  /** Only ports 22, 80 and 443 are open. This is the default. */
  readonly firewall?: boolean
  /** With `sudo`, sshd refuses root. */
  readonly login?: 'root' | 'sudo'
  /** The jump host. No other machine reaches port 22. */
  readonly behind?: Machine
  readonly privateAddress?: string | undefined
  /** A dead machine, whose address it gets. */
  readonly insteadOf?: Machine
}

/** It has the users root, `deploy` with sudo, and `guest`, who all accept the laptop's key. */
export type Server = Machine & { readonly login: string }

const FIRST_SERVER = 5

export class Lab {
  readonly laptop: Laptop
  readonly #init: LabInit
  readonly #zone: Zone
  readonly #authority: Authority
  readonly #servers: Machine[] = []

  private constructor(init: LabInit, zone: Zone, authority: Authority) {
    this.#init = init
    this.#zone = zone
    this.#authority = authority
    this.laptop = new Laptop(init.work, init.isClone, authority.root)
  }

  static async start(t: Teardown, init: LabInit): Promise<Lab> {
    const work = mkdtempSync(join(init.work, 'lab-'))
    const zone: Zone = new Map()
    await serveDns(t, zone, { host: SWITCH_ADDRESS, port: 53 })
    const lab = new Lab({ ...init, work }, zone, await startAuthority(t, work, zone))
    t.teardown(async () => {
      await Promise.all([lab.laptop.machine, ...lab.#servers].map((machine) => machine.discard()))
      rmSync(work, { recursive: true })
    })
    await lab.laptop.prepare(join(init.work, 'home'))
    return lab
  }

  /** Boots a further server, whose host key the laptop knows. */
  async server({
    firewall = true,
    login = 'root',
    behind,
    privateAddress,
    insteadOf,
  }: ServerInit = {}): Promise<Server> {
    const { work, image } = this.#init
    const machine = insteadOf
      ? new Machine(
          mkdtempSync(join(work, 'anew-')),
          Number(insteadOf.address.split('.')[3]),
          image,
        )
      : new Machine(work, FIRST_SERVER + this.#servers.length, image)
    machine.privateAddress = privateAddress
    this.#servers.push(machine)
    const { address, root } = machine
    writeFileSync(join(root, 'etc/ssl/pebble.pem'), this.#authority.own)
    mkdirSync(join(root, 'etc/systemd/system.conf.d'))
    writeFileSync(
      join(root, 'etc/systemd/system.conf.d/pebble.conf'),
      '[Manager]\nDefaultEnvironment=NODE_EXTRA_CA_CERTS=/etc/ssl/pebble.pem\n',
    )
    if (login === 'sudo') {
      writeFileSync(join(root, 'etc/ssh/sshd_config.d/root.conf'), 'PermitRootLogin no\n')
    }
    writeFileSync(join(root, 'etc/nftables.conf'), rulesOf(firewall, behind))
    await machine.boot()
    await machine.run(`${firewall || behind ? 'systemctl enable --now nftables' : ''}
      for user in deploy guest; do useradd --create-home --shell /bin/bash $user; done
      echo 'deploy ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/deploy
      for home in /root /home/*; do
        mkdir -p $home/.ssh; echo '${this.laptop.publicKey.trim()}' > $home/.ssh/authorized_keys
        chown -R --reference $home $home/.ssh
      done`)
    const hostKey = readFileSync(join(root, 'etc/ssh/ssh_host_ed25519_key.pub'), 'utf8')
    this.laptop.tellSsh('known_hosts', `${address} ${hostKey}`)
    if (behind)
      this.laptop.tellSsh('config', `Host ${address}\n  ProxyJump guest@${behind.address}\n`)
    return Object.assign(machine, { login: `${login === 'root' ? 'root' : 'deploy'}@${address}` })
  }

  /** Sets the addresses of a name, for all machines and for Pebble. */
  point(name: string, ...machines: { readonly address: string }[]): void {
    this.#zone.set(
      name,
      machines.map(({ address }) => address),
    )
  }

  /** The body, by curl on the laptop. Rejects for an untrusted certificate, and from status 400 on. */
  get(url: string): Promise<string> {
    return this.laptop.run(`curl --fail --silent --show-error --max-time 10 '${url}'`)
  }

  /** Resolves with what clients of `url` saw during `action`. They ask the first address of its host. */
  async underLoad(url: string, action: () => Promise<unknown>): Promise<LoadReport> {
    const address = this.#zone.get(new URL(url).hostname)?.slice(0, 1) ?? []
    const file = join(import.meta.dirname, '../fixtures/steady-load.ts')
    const load = fork(file, [url, ...(address as string[])])
    leash(load)
    try {
      await once(load, 'message', { signal: AbortSignal.timeout(30_000) })
      await action()
      load.send('stop')
      return (await once(load, 'message'))[0]
    } finally {
      load.kill()
    }
  }
}

function rulesOf(isClosed: boolean, jumpHost: Machine | undefined): string {
  return `flush ruleset
table inet filter {
  chain input {
    type filter hook input priority filter; policy ${isClosed ? 'drop' : 'accept'};
    iif lo accept
    ct state established,related accept
    ${jumpHost ? `tcp dport 22 ip saddr != ${jumpHost.address} drop` : ''}
    tcp dport { 22, 80, 443 } accept
  }
}
`
}
