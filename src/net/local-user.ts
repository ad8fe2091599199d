/** Finds the user at the other end of a loopback connection, which is all that a member without a key can ask for. */
import { fstatSync, readFileSync } from 'node:fs'
import { isIPv4, Socket } from 'node:net'
import type { Duplex } from 'node:stream'
import { AriesError } from '../base/errors.ts'
import { handleOf } from './send-progress.ts'

/** A table is read page by page, so a row can be missed while other connections close. */
const READINGS_MAX = 3
/** The columns of `/proc/net/tcp`, counted from the local address. */
const COLUMN = { uid: 6, inode: 8 }

const TABLES = ['tcp', 'tcp6'] as const
type Table = (typeof TABLES)[number]

/** The last reading of each table. It serves a whole burst of connections. */
const texts = { tcp: '', tcp6: '' }
const verdicts = new WeakMap<Socket, boolean>()

/**
 * False if root or the user of this process has opened the connection, for a stream of a link, and on a system that does
 * not tell, such as macOS. The first call for a connection takes some milliseconds.
 */
export function isOfOtherUser(stream: Duplex): boolean {
  return stream instanceof Socket && !verdicts.getOrInsertComputed(stream, isOfOwnUser)
}

export function otherUserRefused(): AriesError {
  const why =
    'this member has no cluster key, so it accepts this request only from root and from its own user; use sudo, or set a `key`, or allow all users of the machine with `admin.loopback: true`'
  return new AriesError('ARIES_E_UNAUTHORIZED', why)
}

function isOfOwnUser(socket: Socket): boolean {
  const peer = { address: socket.remoteAddress, port: socket.remotePort }
  const own = { address: socket.localAddress, port: socket.localPort }
  const { fd = -1 } = handleOf(socket)
  // Without the same inode, the last reading may show an earlier connection between these ports.
  const isKnown = fd >= 0 && rowOf(own, peer)?.inode === fstatSync(fd).ino
  let row = isKnown ? rowOf(peer, own) : undefined
  for (let reading = 0; row === undefined && reading < READINGS_MAX; reading++) {
    texts.tcp = texts.tcp6 = ''
    for (const table of TABLES) {
      const text = read(table)
      if (text === undefined) return false
      texts[table] = text
      row = rowOf(peer, own)
      if (row !== undefined) break
    }
    // Even the port of this process is missing, so the system does not tell.
    if (!TABLES.some((table) => texts[table].includes(': '))) return true
  }
  return row !== undefined && [0, process.geteuid!()].includes(row.uid)
}

interface End {
  readonly address: string | undefined
  readonly port: number | undefined
}

/** The socket at `from` in the last reading. One that was closed is left out, because it is listed as root's. */
function rowOf(from: End, to: End): { uid: number; inode: number } | undefined {
  for (const table of TABLES) {
    const text = texts[table]
    const at = text.indexOf(`: ${spell(table, from)} ${spell(table, to)} `)
    if (at < 0) continue
    const row = text.slice(at + 2, text.indexOf('\n', at)).split(/ +/)
    const inode = Number(row[COLUMN.inode])
    if (inode > 0) return { uid: Number(row[COLUMN.uid]), inode }
  }
  return undefined
}

/** Empty if the system has no such table, and undefined after another failure, which a stranger could cause. */
function read(table: Table): string | undefined {
  try {
    return readFileSync(`/proc/self/net/${table}`, 'latin1')
  } catch (error) {
    return ['ENOENT', 'EACCES'].includes((error as NodeJS.ErrnoException).code!) ? '' : undefined
  }
}

/** An address as the table has it: words of 32 bits in the byte order of the machine. The only one of IPv6 is `::1`. */
function spell(table: Table, { address = '', port = 0 }: End): string {
  const bytes = new Uint8Array(16)
  const ipv4 = address.replace(/^::ffff:/i, '')
  if (isIPv4(ipv4)) bytes.set([255, 255, ...ipv4.split('.').map(Number)], 10)
  else if (address === '::1' && table === 'tcp6') bytes[15] = 1
  else return 'none'
  const words = new Uint32Array(bytes.buffer, table === 'tcp' ? 12 : 0)
  return `${Array.from(words, (word) => hex(word, 8)).join('')}:${hex(port, 4)}`
}

function hex(value: number, digits: number): string {
  return value.toString(16).toUpperCase().padStart(digits, '0')
}
