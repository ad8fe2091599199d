/**
 * A program that makes a cable long, also on kernels without netem. It creates the two tap devices that its arguments
 * name, and passes each frame from one to the other after the number of milliseconds in its third argument.
 */
import { openSync, read, writeSync } from 'node:fs'
import { promisify } from 'node:util'
import { libc } from '../../src/front/addresses/system/libc.ts'

const TUNSETIFF = 0x4004_54can
const IFF_TAP = 0x2
const IFF_NO_PI = 0x1000
/** `struct ifreq`: the name, and then the flags. */
const IFREQ = { bytes: 40, flagsAt: 16 }
const FRAME_BYTES_MAX = 2_048

function openTap(name: string): number {
  const fd = openSync('/dev/net/tun', 'r+')
  const request = Buffer.alloc(IFREQ.bytes)
  request.write(name)
  request.writeUInt16LE(IFF_TAP | IFF_NO_PI, IFREQ.flagsAt)
  libc().ioctl(fd, TUNSETIFF, request)
  return fd
}

async function pass(from: number, to: number, delayMs: number): Promise<void> {
  for (;;) {
    const frame = Buffer.allocUnsafe(FRAME_BYTES_MAX)
    const { bytesRead } = await promisify(read)(from, frame, 0, frame.length, null)
    setTimeout(() => {
      try {
        writeSync(to, frame, 0, bytesRead)
      } catch {
        // The device is not up yet, so the frame is lost.
      }
    }, delayMs)
  }
}

const [near, far] = process.argv.slice(2, 4).map(openTap) as [number, number]
const delayMs = Number(process.argv[4])
console.log('ready')
await Promise.all([pass(near, far, delayMs), pass(far, near, delayMs)])
