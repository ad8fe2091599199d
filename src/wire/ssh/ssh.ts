/** Runs commands on another machine with the system's `ssh`, so that everything in the user's configuration applies. */
import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import { type Readable, Transform, type Writable } from 'node:stream'
import { text } from 'node:stream/consumers'
import { AriesError } from '../../base/errors.ts'
import { askSecret } from '../../base/secret-prompt.ts'
import { isSshDestination, SSH_DESTINATION_WORDS } from '../../config/text/ssh-destination.ts'
import { isSharingFailure, isSudoFailure, loginFailure, mayNeedAnswer } from './failures.ts'
import { type SshOptions, sshOptionsFor } from './options.ts'

/** The user and the group of the Debian package. The group may read the cluster key, and so operate the cluster. */
export const SERVICE_USER = 'aries'

/** The first line of a command's output and error. What comes before it is from the login shell. */
const BEGIN = 'aries-ssh-begins\n'
const STDERR_CHARACTERS_MAX = 65_536
/** Then the user sees what ssh has printed, which may be a request to log in with a browser. */
const SILENT_MS = 3_000
/** A helper of ssh can outlive it, and keep its standard error open. */
const STDERR_GRACE_MS = 200
const SSH_FAILED = 255

interface StartOptions {
  /** Absent: the login. `aries`: any user who may read the cluster key. Uses `sudo` if the login lacks these rights. */
  readonly as?: 'root' | typeof SERVICE_USER
  /** Fail where ssh would ask a question. Default: ask if there is a terminal. */
  readonly isBatch?: boolean
  /** Ends ssh. */
  readonly signal?: AbortSignal | undefined
}

interface RunOptions extends StartOptions {
  /** The only place for secrets, because the users of the machine see the arguments. */
  readonly input?: string | Buffer | Readable
  readonly onLine?: (line: string) => void
}

interface Ending {
  readonly code: number
  readonly stderr: string
}

export interface Remote {
  readonly stdin: Writable
  readonly stdout: Readable
  /** Rejects with `ARIES_E_SSH` if the connection breaks, or `sudo` refuses. */
  readonly ended: Promise<Ending>
  kill(): void
  /** False lets this process end while the command runs. */
  keepProcess(keeps: boolean): void
}

export class Ssh {
  readonly destination: string
  /** The host that an alias stands for. */
  readonly hostName: string
  #options: SshOptions
  #sudoPassword: Promise<string | undefined> | undefined

  private constructor(destination: string, options: SshOptions) {
    this.destination = destination
    this.hostName = options.hostName
    this.#options = options
  }

  /** Does not connect yet. ARIES_SSH_USER replaces the login name. */
  static async to(written: string): Promise<Ssh> {
    const user = process.env['ARIES_SSH_USER']
    const destination = user
      ? written.replace(/^(ssh:\/\/)?(?:.*@)?/, (_, scheme = '') => `${scheme}${user}@`)
      : written
    if (!isSshDestination(destination))
      throw new AriesError('ARIES_E_USAGE', `"${destination}" ${SSH_DESTINATION_WORDS}`)
    return new Ssh(destination, await sshOptionsFor(destination))
  }

  /** Resolves when the command has begun, in the folder `/`. Throws `ARIES_E_SSH`. */
  async start(command: readonly string[], options: StartOptions = {}): Promise<Remote> {
    const password = options.as === 'root' ? await this.#passwordForSudo(options) : undefined
    const remote = await this.#logIn(scriptOf(command, options.as, password !== undefined), options)
    if (password !== undefined) remote.stdin.write(`${password}\n`)
    return remote
  }

  async run(
    command: readonly string[],
    { input = '', onLine, ...options }: RunOptions = {},
  ): Promise<Ending & { readonly stdout: string }> {
    const remote = await this.start(command, options)
    const broken = Promise.withResolvers<never>()
    if (typeof input === 'string' || Buffer.isBuffer(input)) remote.stdin.end(input)
    else if (input.errored) broken.reject(input.errored)
    else input.on('error', broken.reject).pipe(remote.stdin)
    let stdout = ''
    const read = async (): Promise<void> => {
      if (onLine === undefined) stdout = await text(remote.stdout)
      else
        for await (const line of createInterface(remote.stdout)) {
          stdout += `${line}\n`
          onLine(line)
        }
    }
    try {
      const [ending] = await Promise.race([Promise.all([remote.ended, read()]), broken.promise])
      return { ...ending, stdout }
    } finally {
      remote.kill()
    }
  }

  /** The standard output of a command that must succeed. */
  async output(command: readonly string[], options?: RunOptions): Promise<string> {
    const { code, stdout, stderr } = await this.run(command, options)
    if (code === 0) return stdout
    const why = `${command[0]} has ended with code ${code} on ${this.destination}: ${stderr}`
    throw new AriesError('ARIES_E_SSH', why)
  }

  /** Makes the next command log in anew, as it must to get new groups. */
  async disconnect(): Promise<void> {
    const { sharing } = this.#options
    if (sharing.length === 0) return
    const child = spawn('ssh', [...sharing, '-O', 'stop', '--', this.destination], {
      stdio: 'ignore',
    })
    await new Promise((resolve) => child.on('close', resolve).on('error', resolve))
  }

  /** Undefined if `sudo` needs none, or nobody can be asked. */
  async #passwordForSudo(options: StartOptions): Promise<string | undefined> {
    if (!mayAsk(options) || !process.stdin.isTTY) return undefined
    const refusal = async (password?: string): Promise<string | undefined> => {
      const remote = await this.#logIn(scriptOf(['true'], 'root', password !== undefined), options)
      remote.stdin.end(password === undefined ? '' : `${password}\n`)
      remote.stdout.resume()
      return remote.ended.then(() => undefined).catch((error: Error) => error.message)
    }
    const ask = async (): Promise<string | undefined> => {
      if (!/password is required|authentication is required/.test((await refusal()) ?? '')) return
      const password = await askSecret(`Password for sudo on ${this.destination}: `)
      const why = await refusal(password)
      if (why === undefined) return password
      const wrong = `sudo on ${this.destination} has refused the password`
      throw new AriesError('ARIES_E_SSH', why.includes('try again') ? wrong : why)
    }
    this.#sudoPassword ??= ask()
    return this.#sudoPassword
  }

  /**
   * ssh runs without the terminal, because Ctrl-C would end it while a command still has to undo its work. If it needs
   * the terminal for a question, a login of its own opens the shared connection.
   */
  async #logIn(script: string, options: StartOptions): Promise<Remote> {
    try {
      return await this.#spawn(script, options, false)
    } catch (error) {
      const { message } = error as Error
      const isShared = this.#options.sharing.length > 0
      if (isShared && isSharingFailure(message)) {
        this.#options = { ...this.#options, sharing: [] }
        return this.#logIn(script, options)
      }
      if (!mayAsk(options) || !mayNeedAnswer(message) || options.signal?.aborted) throw error
      if (!isShared) return this.#spawn(script, options, true)
      await (await this.#spawn(scriptOf(['true']), options, true)).ended
      return this.#spawn(script, options, false)
    }
  }

  /** The login shell gets only the word `sh`, which all shells read alike. That reads the script from its input. */
  #spawn(script: string, { as, signal }: StartOptions, hasTerminal: boolean): Promise<Remote> {
    const { destination } = this
    const { always, sharing } = this.#options
    const batch = hasTerminal ? [] : ['-o', 'BatchMode=yes']
    const child = spawn('ssh', [...always, ...sharing, ...batch, '--', destination, 'sh'], {
      detached: !hasTerminal && process.platform !== 'win32',
      ...(signal && { signal }),
    })
    const kill = (): void => void child.kill()
    process.once('exit', kill)
    let stderr = ''
    child.stderr.setEncoding('utf8').on('data', (piece: string) => {
      stderr = (stderr + piece).slice(-STDERR_CHARACTERS_MAX)
    })
    const showing = setInterval(() => {
      process.stderr.write(stderr)
      stderr = ''
    }, SILENT_MS)
    const begun = Promise.withResolvers<Remote>()
    let hasBegun = false
    // The images of many clouds give root no shell, and say here whom to log in as.
    let greeting = ''
    child.stdout.once('data', (piece: Buffer) => {
      greeting = piece.toString().trim()
    })
    const stdout = child.stdout.pipe(
      afterBegin(() => {
        clearInterval(showing)
        hasBegun = true
        const keepProcess = (keeps: boolean): void => {
          for (const each of [child, ...child.stdio]) process[keeps ? 'ref' : 'unref'](each)
        }
        begun.resolve({ stdin: child.stdin, stdout, ended, kill, keepProcess })
      }),
    )
    const ended = new Promise<number | null>((resolve) => {
      child.on('error', () => resolve(null)).on('close', resolve)
      child.on('exit', (code) => setTimeout(resolve, STDERR_GRACE_MS, code).unref())
    }).then(async (code): Promise<Ending> => {
      clearInterval(showing)
      process.off('exit', kill)
      child.stderr.destroy()
      const said = stderr.split(BEGIN).at(-1)!.replaceAll('\r', '').trim()
      if (!hasBegun) throw loginFailure(destination, `${greeting}\n${said}`.trim())
      if (code === null || code === SSH_FAILED)
        throw new AriesError('ARIES_E_SSH', `ssh ${destination} was cut off${said && `: ${said}`}`)
      if (as === undefined || code === 0 || !isSudoFailure(said)) return { code, stderr: said }
      // Otherwise each further try would keep the groups of this login alive.
      await this.disconnect()
      const group = as === 'root' ? '' : `, or to be in the group ${SERVICE_USER}`
      const why = `the login ${destination} has to be root, or to have sudo without a password${group}`
      throw new AriesError('ARIES_E_SSH', `${why}: ${said}`)
    })
    ended.catch(begun.reject)
    // The ending says why the command has stopped reading.
    child.stdin.on('error', () => {}).write(script)
    return begun.promise
  }
}

function mayAsk({ isBatch }: StartOptions): boolean {
  return !isBatch && process.stderr.isTTY
}

/** One compound command, so that the shell has read all of it when it prints `BEGIN`, and none of the input after it. */
function scriptOf(
  command: readonly string[],
  as?: StartOptions['as'],
  hasPassword = false,
): string {
  const quote = (word: string): string => `'${word.replaceAll("'", "'\\''")}'`
  const sudo = `set -- sudo ${hasPassword ? "-k -S -p ''" : '-n'} -u ${as} -- "$@"`
  // Where the package's user does not exist, the login is the user of the members.
  const isInGroup = `! id ${as} >/dev/null 2>&1 || id -Gn | tr ' ' '\\n' | grep -qx ${as} || `
  const rights = as ? `[ "$(id -u)" = 0 ] || ${as === 'root' ? '' : isInGroup}${sudo}; ` : ''
  const begin = `printf ${quote(BEGIN)}; printf ${quote(BEGIN)} >&2`
  return `{ cd /; set -- ${command.map(quote).join(' ')}; ${rights}${begin}; exec "$@"; }\n`
}

function afterBegin(onBegin: () => void): Transform {
  let before: Buffer | undefined = Buffer.alloc(0)
  return new Transform({
    transform(piece: Buffer, _encoding, done) {
      if (before === undefined) return done(null, piece)
      const seen: Buffer = Buffer.concat([before.subarray(-BEGIN.length), piece])
      const at = seen.indexOf(BEGIN)
      before = at < 0 ? seen : undefined
      if (at < 0) return done()
      onBegin()
      done(null, seen.subarray(at + BEGIN.length))
    },
  })
}
