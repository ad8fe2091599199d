/** Network interfaces, and the addresses on them. */
import { isIPv6 } from 'node:net'
import type { networkInterfaces } from 'node:os'
import { subnetsOf } from '../../../base/address.ts'
import { systemError } from '../../../net/connection.ts'
import { DATAGRAM, familyOf, INET, ipBytes, libc, RAW } from './libc.ts'
import { attribute, NETLINK, netlinkRequest, words } from './netlink.ts'

export type Interfaces = ReturnType<typeof networkInterfaces>

export interface Interface {
  readonly name: string
  readonly index: number
  readonly mac: Buffer
  /** It is up and has a carrier. */
  readonly isRunning: boolean
}

// netdevice(7)
const GET_FLAGS = 0x8913n
const GET_MAC = 0x8927n
const GET_INDEX = 0x8933n
const REQUEST_BYTES = 40
const NAME_BYTES = 16
const UP_AND_RUNNING = 0x41

/** By family. They stay open, so that a process that has no free file descriptor keeps its addresses. */
const sockets = new Map<number, number>()

function socketOf(family: number, type: number): number {
  return sockets.getOrInsertComputed(family, () => libc().socket(family, type))
}

/** Call it before the thread ends. */
export function closeSockets(): void {
  for (const fd of sockets.values()) libc().close(fd)
  sockets.clear()
}

/** Throws ENODEV. */
export function interfaceNamed(name: string): Interface {
  const request = Buffer.alloc(REQUEST_BYTES)
  request.write(name, 0, NAME_BYTES - 1)
  const fd = socketOf(INET, DATAGRAM)
  const ask = (what: bigint): Buffer => libc().ioctl(fd, what, request).subarray(NAME_BYTES)
  return {
    name,
    index: ask(GET_INDEX).readInt32LE(0),
    mac: Buffer.from(ask(GET_MAC).subarray(2, 8)),
    isRunning: (ask(GET_FLAGS).readUInt16LE(0) & UP_AND_RUNNING) === UP_AND_RUNNING,
  }
}

/** The name of the running interface whose network contains the address. */
export function interfaceFor(address: string, all: Interfaces): string | undefined {
  const family = isIPv6(address) ? 'ipv6' : 'ipv4'
  return Object.keys(all).find((name) => {
    const others = all[name]!.filter((each) => !each.internal && each.address !== address)
    return subnetsOf(others.flatMap(({ cidr }) => cidr ?? [])).check(address, family)
  })
}

/** Whether it is the first or the last address of an IPv4 network of this machine. */
export function isEdgeOfNetwork(address: string, all: Interfaces): boolean {
  if (isIPv6(address)) return false
  const numberOf = (ip: string): number => Buffer.from(ipBytes(ip)).readInt32BE(0)
  return Object.values(all).some((own) =>
    own!.some((each) => {
      // Networks of one or two addresses have no such edges.
      const hosts = each.family === 'IPv4' ? ~numberOf(each.netmask) : 0
      const first = hosts > 1 ? numberOf(each.address) & ~hosts : undefined
      return first !== undefined && [first, first | hosts].includes(numberOf(address))
    }),
  )
}

/** The name of the running interface that has the address. */
export function interfaceWith(address: string, all: Interfaces): string | undefined {
  return Object.keys(all).find((name) => all[name]!.some((each) => each.address === address))
}

// rtnetlink(7)
const NEW_ADDRESS = 20
const DELETE_ADDRESS = 21
const CREATE_OR_REPLACE = 0x500
const [LOCAL, LIFETIMES, FLAGS] = [2, 6, 8]
const NO_DUPLICATE_CHECK = 0x2
const NO_PREFIX_ROUTE = 0x200

/**
 * Adds the address, or renews its lifetime. It is a network of its own, because the removal of a network's first address
 * would take the others along.
 */
export function addAddress(address: string, index: number, lifetimeMs: number): void {
  const seconds = Math.ceil(lifetimeMs / 1_000)
  // An IPv6 address that is not preferred never becomes the source of this machine's own connections.
  const attributes = isIPv6(address)
    ? [words(LIFETIMES, 0, seconds, 0, 0), words(FLAGS, NO_DUPLICATE_CHECK | NO_PREFIX_ROUTE)]
    : [words(LIFETIMES, seconds, seconds, 0, 0)]
  request(NEW_ADDRESS, CREATE_OR_REPLACE, address, index, attributes)
}

/** Does nothing if the address or the interface is gone. */
export function removeAddress(address: string, index: number): void {
  try {
    request(DELETE_ADDRESS, 0, address, index, [])
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException
    if (code !== 'EADDRNOTAVAIL' && code !== 'ENODEV') throw error
  }
}

function request(type: number, flags: number, address: string, index: number, more: Buffer[]) {
  const ip = ipBytes(address)
  const head = Buffer.of(familyOf(ip), 8 * ip.length, 0, 0, 0, 0, 0, 0)
  head.writeUInt32LE(index, 4)
  const status = netlinkRequest(socketOf(NETLINK, RAW), type, flags, [
    head,
    attribute(LOCAL, ip),
    ...more,
  ])
  if (status < 0) throw systemError('rtnetlink', status)
}
