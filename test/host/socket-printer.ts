/** Uses the output as the socket that it is, as some libraries do, and then sends what was copied. */
import { Socket } from 'node:net'
import { copyPrinted } from '../../src/host/authors/printed.ts'

// A preloaded module may print first, and `console` then keeps that stream.
console.log('early')
copyPrinted(
  () => ({}),
  (lines) => process.send?.(lines.map(({ text }) => text)),
)
const isSocket = process.stdout instanceof Socket
console.log(isSocket)
process.stdout.end('last\n')
