/**
 * A running `nft`. The tables that it makes with `flags owner` belong to it: no reload of the firewall removes them, and
 * the kernel does when `nft` ends. It ends with this process, because its input does.
 */
import { type ChildProcess, spawn } from 'node:child_process'

/** `nft` says nothing when a command succeeds. So a wrong one follows each, and its error shows that the first is over. */
const MARK = 'end_of_commands'
const TIMEOUT_MS = 5_000

export class Nft {
  /** Resolves when its tables are gone. */
  readonly ended: Promise<void>
  readonly #child: ChildProcess
  #output = ''
  #failure: Error | undefined
  #onOutput: (() => void) | undefined
  #last: Promise<unknown> = Promise.resolve()

  constructor() {
    this.#child = spawn('nft', ['--interactive'], {
      // It would write a history file to its home.
      env: { PATH: process.env['PATH'], HOME: '/dev/null' },
      stdio: ['pipe', 'ignore', 'pipe'],
      // A Ctrl-C is for the front, which needs the tables for its stop.
      detached: true,
    })
    this.#child.stdin?.on('error', () => {})
    this.#child.stderr?.setEncoding('utf8').on('data', (text: string) => {
      this.#output += text
      this.#onOutput?.()
    })
    this.ended = new Promise((resolve) => {
      const end = (why: string): void => {
        this.#failure ??= new Error(why)
        this.#onOutput?.()
        resolve()
      }
      this.#child.once('close', () => end(`\`nft\` has ended: ${this.#output.trim() || 'killed'}`))
      this.#child.on('error', ({ code, message }: NodeJS.ErrnoException) =>
        end(code === 'ENOENT' ? '`nft` is not in the PATH; install nftables' : message),
      )
    })
  }

  /** Rejects if `nft` could not be started. */
  async started(): Promise<void> {
    if (this.#child.pid !== undefined) return
    await this.ended
    throw this.#failure!
  }

  /** Applies all of the commands, or none. */
  run(commands: readonly string[]): Promise<void> {
    const done = this.#last.then(() => {
      const timer = setTimeout(() => {
        this.#failure ??= new Error('`nft` does not answer')
        this.#onOutput?.()
        void this.end()
      }, TIMEOUT_MS)
      return this.#send(commands).finally(() => clearTimeout(timer))
    })
    this.#last = done.catch(() => {})
    return done
  }

  #send(commands: readonly string[]): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#onOutput = () => {
        if (this.#failure) return reject(this.#failure)
        if (!this.#output.includes(MARK)) return
        const errors = this.#output.match(/(?<=Error: ).*/g) ?? []
        this.#output = ''
        if (errors.length <= 1) return resolve()
        const hint =
          'it needs nftables 1.0, Linux 5.12, and the kernel modules nft_socket, nft_dup_ipv4 and nft_dup_ipv6'
        reject(new Error(`\`nft\` refuses the table (${errors[0]}); ${hint}`))
      }
      this.#child.stdin?.write(`${commands.join('; ')}\n${MARK}\n`)
      this.#onOutput()
    })
  }

  end(): Promise<void> {
    this.#child.kill('SIGKILL')
    return this.ended
  }
}
