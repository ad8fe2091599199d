/** The shape of `config/cluster.yaml`. */
import { z } from 'zod'
import { isAddress as isIp, parseAddress } from '../../base/address.ts'
import { portsOf } from '../text/places.ts'
import { host, id, integer, ms, port, text } from './values.ts'

// Optional without a default: a default would change the hash of a map that does not set the key.
const bind = host
  .optional()
  .describe(
    'Address to listen on, if it differs from `host`: behind NAT, or with published container ports. `0.0.0.0` or `::` listens on all addresses. Default: `host`.',
  )
const adminHost = host
  .optional()
  .describe(
    'Address for the admin API only. It can restrict it to this machine or an operator network. Default: that of the other ports.',
  )

export const nodeEntrySchema = z.strictObject({
  id: id.describe('Unique name, under which the node owns its workers. It must never change.'),
  host: host.describe('Address that the other members reach it at.'),
  gossip: port.describe('UDP port of gossip.'),
  data: port.describe('TCP port for calls from fronts and other nodes.'),
  admin: port.describe('TCP port of the admin API.'),
  bind,
  adminHost,
  ports: z
    .string()
    .regex(/^\d{1,5}-\d{1,5}$/, 'must be a first and a last port, as in 7400-7431')
    .refine(
      (text) => portsOf(text) !== undefined,
      'must be a range of at least 8 ports that ends at 65535 or below',
    )
    .optional()
    .describe(
      'Range of TCP ports for the pool, host and relay processes of the node, such as `7400-7431`, for firewalls and published container ports. A deploy starts new processes before the old ones end, so allow two ports for each process. Absent: any free port.',
    ),
  speed: z
    .number()
    .min(0.01)
    .max(100)
    .optional()
    .describe(
      'Relative speed of one core of this node. Its CPU capacity is the number of cores times this speed. Absent: the node measures it, where 1 is a core of an AMD EPYC under KVM. Set it for all nodes or for none.',
    ),
})

export const frontEntrySchema = z.strictObject({
  id: id.describe('Name of the front in logs and in `aries status`.'),
  host: host.describe('Address that the other members reach it at.'),
  gossip: port.describe('UDP port of gossip.'),
  admin: port.describe('TCP port of the admin API.'),
  bind,
  adminHost,
  addressPort: port
    .optional()
    .describe(
      'With `virtualAddresses`: UDP and TCP port at which the other fronts reach it. Absent: 7500.',
    ),
})

const ipAddress = z
  .string()
  .refine(
    (address) => isIp(address) && !address.includes('%'),
    'must be an IP address without a prefix length, such as 10.0.0.100 or fd00::100',
  )

export const virtualAddressSchema = z.union([
  ipAddress,
  z.strictObject({
    address: ipAddress.describe('An IPv4 or IPv6 address that no machine has for itself.'),
    interface: z
      .string()
      .regex(/^[^\s/:]{1,15}$/, 'must be the name of an interface, such as eth0')
      .optional()
      .describe(
        'The network interface that gets the address. Default: the one whose network contains it.',
      ),
    failback: z
      .boolean()
      .optional()
      .describe(
        '`false`: the address stays with its holder when another front has fewer addresses. Absent: addresses move to even out the shares.',
      ),
    command: z
      .array(text)
      .min(1)
      .optional()
      .describe(
        'A program, with its arguments, that moves the address through an API, such as that of a cloud. It runs in the folder of the cluster file, and also gets `take` or `release`, the address, and the id of the front.',
      ),
    timeoutMs: ms
      .optional()
      .describe('Time limit of `command`, in milliseconds. Absent: one minute.'),
  }),
])

const isAddress = (text: string): boolean => parseAddress(text) !== undefined

const joinSchema = z.strictObject({
  max: integer(1, 200).default(16).describe('Maximum joined members. Further ones are refused.'),
  forgetMs: ms
    .default(600_000)
    .describe(
      'How long members try to reach a failed joined member before they remove it, in milliseconds.',
    ),
  seeds: z
    .array(z.string().refine(isAddress, 'must be a host and a port, as in aries-nodes:7200'))
    .max(16)
    .optional()
    .describe(
      'Further nodes that a joining member may ask to admit it, each as its host and `data` port, such as `aries-nodes:7200`. All addresses of a name are tried.',
    ),
})

export const mapSchema = z
  .strictObject({
    cluster: id.describe(
      'Name of the cluster. Messages from members of other clusters are ignored.',
    ),
    epoch: integer(1).describe(
      'Version of this file. Increase it with every change, or the change is refused.',
    ),
    nodes: z
      .array(nodeEntrySchema)
      .max(1_000)
      .default([])
      .describe('The declared nodes. Not needed if no route has a task or a worker.'),
    join: joinSchema
      .optional()
      .describe('Lets members join that are not in this file. Default: off.'),
    fronts: z.array(frontEntrySchema).max(100).default([]).describe('The declared fronts.'),
    virtualAddresses: z
      .array(virtualAddressSchema)
      .max(16)
      .optional()
      .describe(
        'Addresses that the declared fronts share out among themselves, and take over from each other. See docs/reference/high-availability.md.',
      ),
  })
  .refine(({ nodes, fronts }) => nodes.length + fronts.length > 0, 'must have a node or a front')
  .refine(({ nodes, join }) => nodes.length > 0 || !join, {
    path: ['join'],
    message: 'needs a node in the cluster file, because only such a node can admit joining members',
  })
  .describe('The cluster file: the declared membership of the cluster.')
