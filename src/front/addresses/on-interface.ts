import type { VirtualAddress } from '../../config/virtual-addresses.ts'
import type { Attachment } from './attachment.ts'
import {
  addAddress,
  type Interface,
  type Interfaces,
  interfaceFor,
  interfaceNamed,
  interfaceWith,
  isEdgeOfNetwork,
  removeAddress,
} from './system/interfaces.ts'
import { abortLocalClients } from './system/kernel-sockets.ts'
import { type Frame, Neighbours } from './system/neighbours.ts'
import { checkRepair } from './system/tcp-repair.ts'

/** Times of the announcements after an address was taken. The last ones follow the expiry of a leftover elsewhere. */
const ANNOUNCE_AFTER_MS = [0, 200, 1_000, 2_000, 4_000]
/** Switches forget a hardware address after 300 s. */
const REFRESH_MS = 100_000
/** Switches that inspect ARP turn a port off at 15 frames a second. */
const FRAMES_PER_SECOND_MAX = 14
/** How long the status shows that the address was removed. */
const NOTE_MS = 600_000

const NO_PRIVILEGE = [
  'the process lacks CAP_NET_ADMIN or CAP_NET_RAW.',
  'For systemd: `AmbientCapabilities=CAP_NET_ADMIN CAP_NET_RAW`, the same as `CapabilityBoundingSet=`, and `RestrictAddressFamilies=AF_PACKET`.',
  'For Compose: `cap_add: [NET_ADMIN, NET_RAW]`, `user: root` and `network_mode: host`',
].join(' ')

/** Sends the frames of all addresses, announcements first. */
export class FramePacer {
  readonly #announcements = new Map<Frame, Neighbours>()
  readonly #probes = new Map<Frame, Neighbours>()
  #sentMs: number[] = []

  add(by: Neighbours, frame: Frame): void {
    ;(frame === by.probe ? this.#probes : this.#announcements).set(frame, by)
  }

  drop({ announcements, probe }: Neighbours): void {
    for (const frame of announcements) this.#announcements.delete(frame)
    this.#probes.delete(probe)
  }

  send(nowMs: number): void {
    this.#sentMs = this.#sentMs.filter((ms) => ms > nowMs - 1_000)
    for (const queue of [this.#announcements, this.#probes]) {
      // Probes leave room for the announcements of a takeover.
      const max = queue === this.#probes ? FRAMES_PER_SECOND_MAX - 4 : FRAMES_PER_SECOND_MAX
      for (const [frame, by] of queue) {
        if (this.#sentMs.length >= max) return
        queue.delete(frame)
        by.send(frame)
        this.#sentMs.push(nowMs)
      }
    }
  }
}

interface OnInterfaceInit {
  readonly address: string
  /** Undefined: the one whose network contains the address. */
  readonly interface: string | undefined
  readonly lifetimeMs: number
}

/** An address that the front puts on an interface. It has a short lifetime, so that it does not outlive the front. */
export class OnInterface implements Attachment {
  readonly #pacer: FramePacer
  #init: OnInterfaceInit
  #neighbours: Neighbours | undefined
  #ownMacs = new Set<string>()
  #isHere = false
  #renewedMs = 0
  #announcements: number[] = []
  #removed: { readonly atMs: number; readonly times: number } | undefined

  constructor(pacer: FramePacer, init: OnInterfaceInit) {
    this.#pacer = pacer
    this.#init = init
  }

  get interface(): Interface | undefined {
    return this.#neighbours?.interface
  }

  setEntry(entry: VirtualAddress): void {
    this.#init = { ...this.#init, interface: entry.interface }
  }

  check(all: Interfaces, nowMs: number): string | undefined {
    const { address } = this.#init
    try {
      const why = this.#open(all)
      if (why !== undefined) return why
      const at = interfaceWith(address, all)
      if (!this.#isHere)
        return (
          at &&
          `it is on ${at} already, perhaps added by keepalived or an earlier process; remove the address from that interface`
        )
      this.#keep(at !== undefined, nowMs)
      return undefined
    } catch (thrown) {
      const { code, message } = thrown as NodeJS.ErrnoException
      if (code === 'ENODEV') return `there is no interface ${this.#init.interface}`
      return code === 'EPERM' || code === 'EAFNOSUPPORT' ? NO_PRIVILEGE : message
    }
  }

  #open(all: Interfaces): string | undefined {
    const { address, interface: name = interfaceFor(address, all) } = this.#init
    if (this.#neighbours === undefined) checkRepair()
    if (name === undefined) {
      const last = this.#neighbours?.interface.name
      if (last !== undefined && all[last] === undefined) return `${last} is down or has no carrier`
      return 'no active network interface is in the subnet of this address; set `interface` of the virtual IP'
    }
    if (isEdgeOfNetwork(address, all))
      return 'it is the first or the last address of its network; choose another address'
    const now = interfaceNamed(name)
    if (!now.isRunning) return `${name} is down or has no carrier`
    this.#ownMacs = new Set(Object.values(all).flatMap((each) => each![0]?.mac ?? []))
    const before = this.#neighbours?.interface
    if (before?.index === now.index && before.mac.equals(now.mac)) return undefined
    const opened = new Neighbours(address, now)
    if (before && this.#isHere) removeAddress(address, before.index)
    this.close()
    this.#neighbours = opened
    if (before && this.#isHere) this.take()
    return undefined
  }

  #keep(isPresent: boolean, nowMs: number): void {
    const { lifetimeMs } = this.#init
    const ageMs = nowMs - this.#renewedMs
    // An address that has expired while this process was paused was not removed by anybody.
    if (!isPresent && ageMs < lifetimeMs) {
      this.#removed = { atMs: nowMs, times: (this.#removed?.times ?? 0) + 1 }
    }
    if (!isPresent || ageMs >= lifetimeMs / 4) this.extend(lifetimeMs)
    if ((this.#announcements[0] ?? nowMs) > nowMs) return
    this.#announcements = this.#announcements.filter((ms) => ms > nowMs)
    if (this.#announcements.length === 0) this.#announcements = [nowMs + REFRESH_MS]
    this.#announce()
  }

  take(): void {
    const nowMs = performance.now()
    this.#add(this.#init.lifetimeMs)
    this.#isHere = true
    this.#announcements = ANNOUNCE_AFTER_MS.slice(1).map((ms) => nowMs + ms)
    this.#announce()
  }

  inherit(): void {
    this.#isHere = true
    this.#renewedMs = Number.NEGATIVE_INFINITY
  }

  release(): void {
    this.#isHere = false
    if (this.#neighbours === undefined) return
    this.#pacer.drop(this.#neighbours)
    removeAddress(this.#init.address, this.#neighbours.interface.index)
    abortLocalClients(this.#init.address)
  }

  awaitCommands(): void {}

  extend(ms: number): void {
    if (this.#isHere) this.#add(ms)
  }

  #add(lifetimeMs: number): void {
    addAddress(this.#init.address, this.#neighbours!.interface.index, lifetimeMs)
    this.#renewedMs = performance.now()
  }

  #announce(): void {
    const neighbours = this.#neighbours!
    for (const frame of neighbours.announcements) this.#pacer.add(neighbours, frame)
    this.#pacer.send(performance.now())
  }

  probe(): void {
    if (this.#neighbours) this.#pacer.add(this.#neighbours, this.#neighbours.probe)
  }

  strangers(): { mac: string; isLower: boolean }[] {
    const own = this.#neighbours?.interface.mac
    return (this.#neighbours?.holders() ?? []).flatMap((bytes) => {
      const mac = bytes.toString('hex').replace(/..(?!$)/g, '$&:')
      // Another interface of this machine in the same network answers, too.
      const isOwn = this.#ownMacs.has(mac) || bytes.equals(own!)
      return isOwn ? [] : [{ mac, isLower: bytes.compare(own!) < 0 }]
    })
  }

  note(nowMs: number): string | undefined {
    if (this.#removed === undefined || nowMs - this.#removed.atMs > NOTE_MS) return undefined
    const { times } = this.#removed
    const often = times === 1 ? 'once' : `${times} times`
    return `something has removed it from ${this.#neighbours?.interface.name} ${often}, perhaps a network manager; it was added again; configure that program to leave this virtual IP alone`
  }

  close(): void {
    if (this.#neighbours) this.#pacer.drop(this.#neighbours)
    this.#neighbours?.close()
    this.#neighbours = undefined
  }
}
