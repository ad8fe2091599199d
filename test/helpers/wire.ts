/** Reads what passes the cables of `Machines`, in the network of this program (Linux). */
import { execFileSync } from 'node:child_process'
import { read } from 'node:fs'

const AF_PACKET = 17
const SOCK_RAW = 3
/** ETH_P_ALL, in the byte order of the network. */
const ALL = Buffer.from([0, 3])
const FRAME_BYTES_MAX = 262_144
/** Where the addresses are in a frame with IPv4. */
const ADDRESSES = { from: 26, to: 30 }

export class Wire {
  /** Everything that has passed, as latin1. */
  text = ''

  /** `without`: traffic with this address does not count. */
  constructor(cable: string, without: string) {
    const ffi = process.getBuiltinModule('node:ffi')
    const library = new ffi.DynamicLibrary(null)
    const open = library.getFunction('socket', {
      arguments: ['int32', 'int32', 'int32'],
      return: 'int32',
    })
    const bind = library.getFunction('bind', {
      arguments: ['int32', 'buffer', 'int32'],
      return: 'int32',
    })
    const file = open(AF_PACKET, SOCK_RAW, ALL.readUInt16LE())
    // struct sockaddr_ll
    const address = Buffer.alloc(20)
    address.writeUInt16LE(AF_PACKET)
    ALL.copy(address, 2)
    const [number] = execFileSync('ip', ['-o', 'link', 'show', cable], { encoding: 'utf8' }).split(
      ':',
    )
    address.writeInt32LE(Number(number), 4)
    if (file < 0 || bind(file, address, address.length) < 0) throw new Error(`cannot read ${cable}`)
    const other = Buffer.from(without.split('.').map(Number))
    const frame = Buffer.alloc(FRAME_BYTES_MAX)
    const next = (): void =>
      read(file, frame, 0, frame.length, null, (error, bytes) => {
        if (error) return
        const has = (at: number): boolean => frame.subarray(at, at + 4).equals(other)
        if (!has(ADDRESSES.from) && !has(ADDRESSES.to))
          this.text += frame.toString('latin1', 0, bytes)
        next()
      })
    next()
  }
}
