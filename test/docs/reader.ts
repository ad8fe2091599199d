/** Follows guides as a reader does: saves the files that they show, and types the commands of their `console` blocks. */
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { promisify } from 'node:util'
import type { Test } from 'tap'
import { parse, stringify } from 'yaml'
import { cleanEnv, MAIN } from '../helpers/aries.ts'
import { PATIENT, withDefaults, withHeuristics } from '../helpers/cluster.ts'
import { leash } from '../helpers/leash.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'
import { writeFiles } from '../helpers/write-files.ts'
import { blocksOf } from './pages.ts'

/** The ports of the guides, for which the reader takes free ones. */
const PORTS = '3000 3001 3009 7100 7101 7102 7201 7202 7300 7301 7302 8080 8443'.split(' ')
/** What the servers, `aries front`, `aries proxy` and `aries dev` print when they serve. */
const READY = /ready at.*ready at|front is up|--admin|ready after/s

export class Reader {
  readonly #folder: string
  readonly #ports: readonly number[]
  /** Stops a command that keeps running, by its program. */
  readonly #running = new Map<string, () => Promise<unknown>>()
  #output = ''

  private constructor(folder: string, ports: readonly number[]) {
    this.#folder = folder
    this.#ports = ports
  }

  static async start(t: Test): Promise<Reader> {
    // In the repository, commands would find the configuration of the demo.
    const folder = mkdtempSync(join(tmpdir(), 'aries-reader-'))
    writeFiles(folder, { 'bin/aries': `#!/bin/sh\nexec node '${MAIN}' "$@"` })
    chmodSync(join(folder, 'bin/aries'), 0o700)
    const reader = new Reader(folder, await freePorts(PORTS.length))
    t.teardown(async () => {
      for (const stop of reader.#running.values()) await stop()
      rmSync(folder, { recursive: true })
    })
    return reader
  }

  async follow(t: Test, page: string): Promise<void> {
    const blocks = blocksOf(page)
    // With the files of a cluster on other machines, the commands would connect to its addresses.
    const isForServers = blocks.some(
      ({ file, code }) => file?.endsWith('cluster.yaml') && /host: (?!127\.)/.test(code),
    )
    for (const { file, code } of isForServers ? [] : blocks) {
      // A file with an absolute path belongs on a server.
      if (file && !file.startsWith('/')) await this.#save(file, code)
    }
    for (const { code } of blocks.filter(({ language }) => language === 'console')) {
      for (const step of this.#withPorts(code).split(/^\$ /m).slice(1)) {
        const [command = '', ...shown] = step.trim().split('\n')
        if (command.endsWith('# keeps running')) await this.#start(command)
        else await this.#run(command, shown)
        t.pass(command.split('#')[0]!)
      }
    }
  }

  #withPorts(text: string): string {
    return text.replace(/\b\d{4}\b/g, (port) => `${this.#ports[PORTS.indexOf(port)] ?? port}`)
  }

  async #save(file: string, code: string): Promise<void> {
    let text = code
    if (file.endsWith('aries.yaml')) {
      await this.#running.get('aries')?.()
      const ports = file === 'aries.yaml' ? { admin: { port: 7300 }, gossip: { port: 7100 } } : {}
      text = stringify(withDefaults({ ...PATIENT, ...ports }, withHeuristics('none', parse(code))))
    }
    writeFiles(this.#folder, { [file]: this.#withPorts(text) })
  }

  get #options() {
    const PATH = `${this.#folder}/bin:${dirname(process.execPath)}:${process.env['PATH']}`
    return { cwd: this.#folder, env: cleanEnv({ PATH }) }
  }

  async #start(command: string): Promise<void> {
    const program = command.split(' ')[0]!
    await this.#running.get(program)?.()
    const child = spawn('sh', ['-c', `exec ${command}`], this.#options)
    leash(child)
    const ended = once(child, 'exit')
    this.#running.set(program, () => {
      child.kill()
      return ended
    })
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => {
        output += chunk
      })
    }
    await until(command, () => READY.test(output) || child.exitCode !== null)
    if (child.exitCode !== null) throw new Error(`${command}: ${output}`)
  }

  async #run(command: string, shown: readonly string[]): Promise<void> {
    // The guide tells its reader to choose the node that `aries ps` has not shown.
    const typed = this.#output.includes(' n2 ')
      ? command.replace(/^(aries move \S+) n2/, '$1 n1')
      : command
    const check = async (): Promise<boolean> => {
      this.#output = (await promisify(execFile)('sh', ['-c', typed], this.#options)).stdout
      const missing = shown.find((line) => !patternOf(line).test(this.#output))
      if (missing) throw new Error(`${typed} does not print "${missing}", but:\n${this.#output}`)
      return true
    }
    // Logs, metrics, recorded requests and the results of health checks appear a moment later.
    const isDelayed = /access\.log|--request|\/metrics|\/readyz| 503 /.test(command + shown.join())
    await (isDelayed ? until(command, check) : check())
  }
}

function patternOf(line: string): RegExp {
  return new RegExp(`^${line.replace(/[^\w\s…]/g, '\\$&').replaceAll('…', '.*')}$`, 'm')
}
