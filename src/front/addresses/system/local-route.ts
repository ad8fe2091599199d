/**
 * Lets this machine receive TCP at an address that it does not have. The route is in a table of its own, because with the
 * address on `lo`, or in the table `local`, the machine would answer ARP.
 */
import { systemError } from '../../../net/connection.ts'
import { familyOf, ipBytes, RAW, withSocket } from './libc.ts'
import { attribute, NETLINK, netlinkRequest, words } from './netlink.ts'

const TABLE = 7_500
const RULE_PRIORITY = 75

// rtnetlink(7) and linux/fib_rules.h
const [NEW_ROUTE, DELETE_ROUTE, NEW_RULE, DELETE_RULE] = [24, 25, 32, 33]
const CREATE_EXCLUSIVELY = 0x600
const [DESTINATION, SOURCE, FROM_INTERFACE, TO_INTERFACE, PRIORITY, IN_TABLE, PROTOCOL] = [
  1, 2, 3, 4, 6, 15, 22,
]
const [STATIC, HOST_SCOPE, LOCAL, LOOK_UP] = [4, 254, 2, 1]
const LOOPBACK_INDEX = 1
const [ICMP, TCP, ICMP6] = [1, 6, 58]
const EEXIST = 17

/** For what arrives at that interface. ICMP tells the connections of a smaller MTU. `source`: only for its packets. */
export function addLocalRoute(address: string, interfaceName: string, source?: string): void {
  const ip = ipBytes(address)
  withSocket([NETLINK, RAW], (fd) => {
    const add = (type: number, parts: Buffer[]): void => {
      const status = netlinkRequest(fd, type, CREATE_EXCLUSIVELY, parts)
      if (status < 0 && status !== -EEXIST) throw systemError('policy routing', status)
    }
    add(NEW_ROUTE, routeOf(ip))
    const from = attribute(FROM_INTERFACE, Buffer.from(`${interfaceName}\0`))
    for (const protocol of [TCP, ip.length === 4 ? ICMP : ICMP6])
      add(NEW_RULE, [...ruleOf(ip, source), from, attribute(PROTOCOL, [protocol])])
  })
}

/** Also removes what a crashed process has left. Does nothing without the privileges. */
export function removeLocalRoute(address: string): void {
  const ip = ipBytes(address)
  try {
    withSocket([NETLINK, RAW], (fd) => {
      // Each request removes one rule: that of TCP, or that of ICMP.
      for (let i = 0; i < 2; i++) netlinkRequest(fd, DELETE_RULE, 0, ruleOf(ip))
      netlinkRequest(fd, DELETE_ROUTE, 0, routeOf(ip))
    })
  } catch {
    // This Node cannot make such calls, or no file descriptor is free. The next start of the front tries again.
  }
}

function routeOf(ip: Buffer): Buffer[] {
  return [
    Buffer.of(familyOf(ip), 8 * ip.length, 0, 0, 0, STATIC, HOST_SCOPE, LOCAL, 0, 0, 0, 0),
    attribute(DESTINATION, ip),
    words(TO_INTERFACE, LOOPBACK_INDEX),
    words(IN_TABLE, TABLE),
  ]
}

function ruleOf(ip: Buffer, source?: string): Buffer[] {
  const bits = 8 * ip.length
  return [
    Buffer.of(familyOf(ip), bits, source ? bits : 0, 0, 0, 0, 0, LOOK_UP, 0, 0, 0, 0),
    attribute(DESTINATION, ip),
    ...(source ? [attribute(SOURCE, ipBytes(source))] : []),
    words(PRIORITY, RULE_PRIORITY),
    words(IN_TABLE, TABLE),
  ]
}
