/** Two fronts and three nodes that accept pushes, each with a folder and a log of its own. */
import { type ChildProcess, spawn } from 'node:child_process'
import { closeSync, openSync } from 'node:fs'
import { join } from 'node:path'
import { stringify } from 'yaml'
import { AdminClient } from '../../../src/cli/admin/client.ts'
import { type MemberState, StepClient } from '../../../src/releases/shared/steps.ts'
import { cleanEnv, MAIN, type RunningCommand, startAries } from '../../helpers/aries.ts'
import { exitOf, signalTree } from '../../helpers/exit.ts'
import { leash } from '../../helpers/leash.ts'
import type { Machines } from '../../helpers/machines.ts'
import { writeFiles } from '../../helpers/write-files.ts'

export const FRONTS = ['f1', 'f2']
export const NODES = ['n1', 'n2', 'n3']
export const MEMBERS = [...FRONTS, ...NODES]
/** Each member has ports for the admin API, gossip, data and clients. */
export const PORT_COUNT = 4 * MEMBERS.length

const KEYS = ['the key of a cluster that is not for long']
const ENV = { ARIES_CLUSTER_KEY: KEYS[0]!, ARIES_WARM_UP: 'off' }

interface MembersInit {
  readonly dir: string
  readonly store: string
  readonly ports: readonly number[]
  /** In the order of `MEMBERS`. Undefined: all members run on loopback. */
  readonly machines: Machines | undefined
}

export class Members {
  readonly #init: MembersInit
  readonly #children = new Map<string, ChildProcess>()
  #isClosed = false

  constructor(init: MembersInit) {
    this.#init = init
    const entry = (id: string) => {
      const { host, admin, gossip, data } = this.#placeOf(id)
      return { id, host, admin, gossip, ...(NODES.includes(id) && { data }) }
    }
    const map = { cluster: 'chaos', epoch: 1, fronts: FRONTS.map(entry), nodes: NODES.map(entry) }
    for (const id of MEMBERS) {
      writeFiles(join(init.dir, id, 'etc'), {
        'aries.yaml': `key: \${ARIES_CLUSTER_KEY}\nreleases: { folder: ../var }\n`,
        'cluster.yaml': stringify(map),
      })
    }
  }

  /** Where a front takes the requests of clients. */
  webOf(id: string): string {
    const { host, web } = this.#placeOf(id)
    return `${host}:${web}`
  }

  start(id: string): void {
    if (this.#isClosed) return
    const { dir, machines, store } = this.#init
    const role = NODES.includes(id) ? 'node' : 'front'
    const wrapper = machines?.on(MEMBERS.indexOf(id)) ?? []
    const [command, ...args] = [...wrapper, process.execPath, MAIN, role, '--id', id]
    const log = openSync(join(dir, `${id}.log`), 'a')
    const child = spawn(command, args, {
      cwd: join(dir, id, 'etc'),
      env: cleanEnv({ ...ENV, MEMBER: id, STORE: store, WEB: this.webOf(id) }),
      stdio: ['ignore', log, log],
    })
    closeSync(log)
    leash(child)
    this.#children.set(id, child)
  }

  /** Signals the member with all its processes. */
  signal(id: string, signal: NodeJS.Signals): void {
    const child = this.#children.get(id)
    if (child?.exitCode === null && child.signalCode === null) signalTree(child.pid!, signal)
  }

  async kill(ids: readonly string[]): Promise<void> {
    for (const id of ids) this.signal(id, 'SIGKILL')
    await Promise.all(ids.flatMap((id) => this.#children.get(id) ?? []).map(exitOf))
  }

  /** A repair that is still due starts no member afterwards. */
  close(): Promise<void> {
    this.#isClosed = true
    return this.kill(MEMBERS)
  }

  /** Starts a command that enters the cluster at this member. */
  command(id: string, args: readonly string[], cwd = this.#init.dir): RunningCommand {
    return startAries([...args, '--admin', this.#adminOf(id)], { cwd, env: ENV })
  }

  stateOf(id: string): Promise<MemberState> {
    const client = new StepClient({ address: this.#adminOf(id) }, KEYS)
    return client.call('state', {}).finally(() => client.close())
  }

  ask<T>(id: string, ask: (client: AdminClient) => Promise<T>): Promise<T> {
    const terms = { keys: KEYS, encryption: 'required' } as const
    const client = new AdminClient(this.#adminOf(id), async () => terms)
    return ask(client).finally(() => client.close())
  }

  #adminOf(id: string): string {
    const { host, admin } = this.#placeOf(id)
    return `${host}:${admin}`
  }

  #placeOf(id: string) {
    const i = MEMBERS.indexOf(id)
    const [admin, gossip, data, web] = this.#init.ports.slice(4 * i)
    return { host: this.#init.machines?.address(i) ?? '127.0.0.1', admin, gossip, data, web }
  }
}
