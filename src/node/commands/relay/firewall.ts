/** Has the ports of copies closed to other machines, by `config/deploy/aries-firewall.sh` behind its socket. */
import { connect, type Socket } from 'node:net'

const SOCKET = '/run/aries-firewall.sock'
/** The script passes on the errors of `nft`, and causes one with this word after each request. */
const MARK = 'end_of_commands'
const TIMEOUT_MS = 15_000
/** Each attempt starts a service, which may fail every time. */
const RETRY_MS = 30_000

export class Firewall {
  readonly #ports = new Set<number>()
  /** Those that the present connection has closed. */
  #closed: ReadonlySet<number> = new Set()
  #socket: Socket | undefined
  #last = Promise.resolve()
  #retry: NodeJS.Timeout | undefined

  isClosed(port: number): boolean {
    return this.#closed.has(port)
  }

  /** Resolves when the port is closed, or cannot be. Later attempts follow by themselves. */
  close(port: number): Promise<void> {
    this.#ports.add(port)
    return this.#update()
  }

  release(port: number): void {
    if (this.#ports.delete(port) && this.#socket) void this.#update()
  }

  #update(): Promise<void> {
    this.#last = this.#last.then(() => this.#send())
    return this.#last
  }

  #send(): Promise<void> {
    const ports = new Set(this.#ports)
    this.#socket ??= this.#connect()
    const socket = this.#socket
    const late = setTimeout(() => socket.destroy(), TIMEOUT_MS)
    const { promise, resolve } = Promise.withResolvers<void>()
    let output = ''
    const onData = (text: string): void => {
      output += text
      if (!output.includes(MARK)) return
      if (output.match(/Error: /g)?.length !== 1) return void socket.destroy()
      this.#closed = ports
      resolve()
    }
    const onClose = (): void => resolve()
    socket.on('data', onData).on('close', onClose)
    socket.write(`${[...ports].join(' ')}\n`)
    return promise.finally(() => {
      clearTimeout(late)
      socket.off('data', onData).off('close', onClose)
    })
  }

  #connect(): Socket {
    clearTimeout(this.#retry)
    const socket = connect(SOCKET).setEncoding('utf8')
    socket.on('error', () => {})
    return socket.on('close', () => {
      const delayMs = this.#closed.size > 0 ? 0 : RETRY_MS
      this.#socket = undefined
      this.#closed = new Set()
      this.#retry = setTimeout(() => this.#ports.size > 0 && void this.#update(), delayMs)
    })
  }
}
