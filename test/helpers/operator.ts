/** The `aries` command for the cluster at an admin address. */
import { aries, type Outcome, type RunOptions } from './aries.ts'

export class Operator {
  readonly #admin: string
  readonly #options: RunOptions

  constructor(admin: string, options: RunOptions = {}) {
    this.#admin = admin
    this.#options = options
  }

  types(...args: string[]): Promise<Outcome> {
    return aries([...args, '--admin', this.#admin], this.#options)
  }

  /** The output of a command that succeeds. */
  async reads(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.types(...args)
    if (code !== 0) throw new Error(`aries ${args.join(' ')} ended with ${code}: ${stderr}`)
    return stdout
  }

  /** As `reads`, with `--json`. */
  async parses<T = unknown>(...args: string[]): Promise<T> {
    return JSON.parse(await this.reads(...args, '--json')) as T
  }
}
