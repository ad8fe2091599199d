/** A Debian with a cable to the switch, which stands for the internet. */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { readlinkSync, rmSync, writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { until } from '../../helpers/until.ts'
import { Debian, type Image } from '../debian.ts'

/** These addresses are reserved for examples. */
export const SUBNET = '203.0.113'
/** The address of the test itself, with its name server, its certificate authority and its npm registry. */
export const SWITCH_ADDRESS = `${SUBNET}.1`

const sh = (script: string): unknown => execFileSync('sh', ['-ec', script])

export function startSwitch(): void {
  sh(`ip link set lo up; ip link add name switch address 02:00:00:00:00:01 type bridge
    ip address add ${SWITCH_ADDRESS}/24 dev switch; ip link set switch up`)
}

export class Machine extends Debian {
  readonly address: string
  /** From the next boot on. Each is in a subnet of its own, and only machines that have one reach it. */
  privateAddress: string | undefined
  readonly #number: number
  /** Keeps the network namespace. Each boot gets a new one, without the rules and addresses of the last. */
  #holder: ChildProcess | undefined

  /** `number` ends its address. */
  constructor(work: string, number: number, image: Image, mounts: Record<string, string> = {}) {
    super(join(work, `machine-${number}`), { image, mounts, isLayered: true })
    this.#number = number
    this.address = `${SUBNET}.${number}`
    rmSync(join(this.root, 'etc/resolv.conf'), { force: true })
    writeFileSync(join(this.root, 'etc/resolv.conf'), `nameserver ${SWITCH_ADDRESS}\n`)
    writeFileSync(join(this.root, 'etc/hostname'), `machine-${number}\n`)
    writeFileSync(
      join(this.root, 'etc/hosts'),
      `127.0.0.1 localhost\n127.0.1.1 machine-${number}\n`,
    )
  }

  override async boot(): Promise<void> {
    this.#holder = spawn('unshare', ['--net', 'cat'], { stdio: ['pipe', 'ignore', 'inherit'] })
    const { pid } = this.#holder
    const own = readlinkSync('/proc/self/ns/net')
    await until('it has a network', () => readlinkSync(`/proc/${pid}/ns/net`) !== own)
    const n = this.#number
    const mac = `02:00:00:00:00:${n.toString(16).padStart(2, '0')}`
    const inside = this.privateAddress
      ? `ip address add ${this.privateAddress}/24 dev eth0; ip route add 10.0.0.0/16 dev eth0 src ${this.privateAddress}`
      : ''
    sh(`ip link add name cable${n} type veth peer name eth0 address ${mac} netns ${pid}
      ip link set cable${n} master switch up
      nsenter --target ${pid} --net sh -ec 'ip address add ${this.address}/24 dev eth0; ip link set eth0 up; ${inside}'`)
    await super.boot(pid)
  }

  async reboot(): Promise<void> {
    await this.halt()
    await this.boot()
  }

  override async halt(): Promise<void> {
    await super.halt()
    this.#unplug()
  }

  /** Its peers get no answer and no reset. */
  override async cutPower(): Promise<void> {
    this.#unplug()
    await super.cutPower()
  }

  /** Ends it at once, and frees its disk. */
  async discard(): Promise<void> {
    if (this.#holder) await this.cutPower()
    execFileSync('umount', ['--lazy', this.root])
  }

  /** The TCP ports that accept a connection from another machine. It tries those on which something listens. */
  async openPorts(): Promise<number[]> {
    const listening = await this.run(`ss --no-header -ltn | awk '{ sub(/.*:/, "", $4); print $4 }'`)
    const ports = [...new Set(listening.split('\n').map(Number))].toSorted((a, b) => a - b)
    const accepts = (port: number): Promise<boolean> => {
      const socket = connect(port, this.address)
      return once(socket, 'connect', { signal: AbortSignal.timeout(3_000) })
        .then(
          () => true,
          () => false,
        )
        .finally(() => socket.destroy())
    }
    const verdicts = await Promise.all(ports.map(accepts))
    return ports.filter((_, i) => verdicts[i])
  }

  #unplug(): void {
    if (this.#holder) sh(`ip link delete cable${this.#number}`)
    this.#holder?.stdin?.end()
    this.#holder = undefined
  }
}
