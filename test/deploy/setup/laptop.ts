/** The computer of a user without rights, who has Node, npm, ssh, Aries and an Express project. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import {
  appendFileSync,
  existsSync,
  mkdirSync,
  readFileSync,
  realpathSync,
  writeFileSync,
} from 'node:fs'
import { dirname, join } from 'node:path'
import type { Outcome } from '../../helpers/aries.ts'
import { type Files, writeFiles } from '../../helpers/write-files.ts'
import { Machine } from './machine.ts'
import { REGISTRY_URL } from './registry.ts'

const ROOT = join(import.meta.dirname, '../../..')
const MANIFEST = JSON.parse(readFileSync(join(ROOT, 'package.json'), 'utf8'))
const HOME = '/home/dev'
const PROJECT = `${HOME}/shop`
const ARIES = `${HOME}/tools/node_modules/aries`
const ENV = `HOME=${HOME} USER=dev LOGNAME=dev PATH=${HOME}/tools/node_modules/.bin:/usr/local/bin:/usr/bin`

const SHOP = {
  'package.json': JSON.stringify({
    name: 'shop',
    type: 'module',
    scripts: { start: 'node server.js' },
    dependencies: { express: MANIFEST.devDependencies.express },
  }),
  'server.js': `import express from 'express'

const app = express()
app.get('/', (request, response) => response.send('hello'))
app.get('/env/:name', (request, response) => response.send(process.env[request.params.name]))
app.listen(process.env.PORT ?? 3000)
`,
}

export interface Started {
  /** Both streams, so far. */
  output(): string
  readonly done: Promise<Outcome>
  type(keys: string): void
  /** Kills its process group. */
  kill(): void
}

export class Laptop {
  readonly machine: Machine
  readonly #isClone: boolean

  /** `trusted` is the root certificate for curl. */
  constructor(work: string, isClone: boolean, trusted: string) {
    this.#isClone = isClone
    const npm = execFileSync('sh', ['-c', 'command -v npm'], { encoding: 'utf8' }).trim()
    const mounts = {
      '/usr/local/bin/node': process.execPath,
      '/opt/npm': dirname(dirname(realpathSync(npm))),
      '/opt/clone': ROOT,
    }
    this.machine = new Machine(work, 200, 'bookworm-laptop', mounts)
    appendFileSync(this.#path('/etc/ssl/certs/ca-certificates.crt'), trusted)
  }

  /** Installs Aries and Express. A copy of the home folder in `kept` spares later laptops that work. */
  async prepare(kept: string): Promise<void> {
    await this.machine.boot()
    await this.machine.run(`useradd --create-home dev
      ln -s /opt/npm/bin/npm-cli.js /usr/local/bin/npm; ln -s /opt/npm/bin/npx-cli.js /usr/local/bin/npx`)
    if (existsSync(kept)) return void execFileSync('cp', ['-aT', kept, this.#path(HOME)])
    writeFiles(this.#path(HOME), { '.npmrc': `registry=${REGISTRY_URL}\naudit=false\n` })
    await this.write(SHOP)
    await this.run("mkdir ~/.ssh ~/tools; ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519")
    await Promise.all([
      this.run('npm install'),
      this.#isClone ? this.#copyAries() : this.#installAries(),
    ])
    execFileSync('cp', ['-aT', this.#path(HOME), kept])
  }

  async #installAries(): Promise<void> {
    execFileSync('git', [
      'clone',
      '--quiet',
      '--bare',
      '--depth=1',
      `file://${ROOT}`,
      this.#path('/srv/aries.git'),
    ])
    await this.machine.run('chown -R dev: /srv/aries.git')
    await this.run('cd ~/tools; echo {} > package.json; npm install git+file:///srv/aries.git')
  }

  async #copyAries(): Promise<void> {
    const files = (MANIFEST.files as string[]).filter((each) => !each.startsWith('!'))
    await this.machine.run(`mkdir -p ${ARIES} ${ARIES}/../.bin; cd /opt/clone
      cp -r --parents package.json README.md LICENSE ${files.join(' ')} ${ARIES}; chown -R dev: ${HOME}/tools
      ln -s /opt/clone/node_modules ${ARIES}/; ln -s ../aries/src/cli/bin.js ${ARIES}/../.bin/aries`)
  }

  get publicKey(): string {
    return this.read('../.ssh/id_ed25519.pub')
  }

  /** Adds to a file of `~/.ssh`. */
  tellSsh(file: 'config' | 'known_hosts', lines: string): void {
    appendFileSync(this.#path(HOME, '.ssh', file), lines)
  }

  /** Starts a script as the user, in the project. */
  start(script: string, { hasTerminal = false } = {}): Started {
    const shell = hasTerminal ? 'SHELL=/bin/bash TERM=xterm script /dev/null -qfec' : 'bash -ec'
    const asUser = `cd ${PROJECT}; exec setpriv --reuid dev --regid dev --clear-groups env -i ${ENV} ${shell} "$0"`
    const child = spawn('nsenter', [...this.machine.entry, asUser, script], { detached: true })
    child.stdin.on('error', () => {})
    if (!hasTerminal) child.stdin.end()
    const seen = { stdout: '', stderr: '', both: '' }
    for (const name of ['stdout', 'stderr'] as const) {
      child[name].setEncoding('utf8').on('data', (text: string) => {
        seen[name] += text
        seen.both += text
      })
    }
    return {
      output: () => seen.both,
      done: once(child, 'close').then(([code]) => ({
        code,
        stdout: seen.stdout,
        stderr: seen.stderr,
      })),
      type: (keys) => void child.stdin.write(keys),
      kill: () => void process.kill(-child.pid!, 'SIGKILL'),
    }
  }

  try(script: string): Promise<Outcome> {
    return this.start(script).done
  }

  /** Resolves with the standard output of a script. Rejects if it fails. */
  async run(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.try(script)
    if (code !== 0) throw new Error(`${script}: exit code ${code}\n${stdout}${stderr}`)
    return stdout.trim()
  }

  /** A file of the project. */
  read(path: string): string {
    return readFileSync(this.#path(PROJECT, path), 'utf8')
  }

  /** Files of the project. */
  async write(files: Files): Promise<void> {
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(this.#path(PROJECT, path)), { recursive: true })
      writeFileSync(this.#path(PROJECT, path), content)
    }
    await this.machine.run(`chown -R dev: ${HOME}`)
  }

  /** From now on, the user's Aries is a later build, of another version if one is given. */
  async useLaterBuild(version?: string): Promise<void> {
    const edit = (file: string, changes: object): void => {
      const path = this.#path(ARIES, file)
      writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), ...changes }))
    }
    edit('dist/build.json', { hash: Date.now().toString(16), time: new Date().toISOString() })
    if (version) edit('package.json', { version })
    await this.run('aries --version')
  }

  #path(...inside: string[]): string {
    return join(this.machine.root, ...inside)
  }
}
