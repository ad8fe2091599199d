/** Reads the files of a machine and of its releases for one member. `Follower` decides which release that is. */
import { existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { toAriesError } from '../../base/errors.ts'
import type { ProjectVariables } from '../../base/project-variables.ts'
import { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import type { Choice } from '../shared/ledger.ts'
import { refuse } from '../shared/manifest.ts'
import type { Peer } from '../shared/steps.ts'
import { type Check, type Checked, checkRelease } from './check.ts'
import type { ReleaseFolder } from './folder.ts'
import { makeLinkedFolders } from './linked-folders.ts'
import {
  activeMap,
  loadRelease,
  type Machine,
  type MachineSource,
  type MapSource,
  readMachine,
} from './machine.ts'
import { peersIn } from './peers.ts'

/** An undo must not wait for a slow disk. The times then change a moment later. */
const RENEW_MS_MAX = 500

/** `local`, in all methods: see `MemberRecord`. */
export class Loader {
  /** As last read. */
  machine: Machine | undefined
  /** The members in the cluster file, as last read. */
  peers: readonly Peer[] = []
  readonly #source: MachineSource
  readonly #folder: ReleaseFolder
  /** The release that was last loaded to run. */
  #running: string | undefined

  constructor(source: MachineSource, folder: ReleaseFolder) {
    this.#source = source
    this.#folder = folder
  }

  async readMachine(local: Choice): Promise<Machine> {
    const machine = await readMachine(this.#source)
    this.peers = peersIn((await activeMap(machine, this.#folder, local)).map)
    this.machine = machine
    return machine
  }

  /** The configuration to run. Without a release, and on a machine that accepts none, that is the machine's own. */
  async toRun(
    local: Choice,
    release: string | undefined,
    variables: ProjectVariables | undefined,
    map?: MapSource,
  ): Promise<Config> {
    const machine = await this.readMachine(local)
    if (release === undefined || machine.folder === undefined)
      return loadConfig(this.#source.file, this.#source)
    const chosen = {
      release,
      variables,
      map: map ?? (await activeMap(machine, this.#folder, local)),
    }
    const config = await loadRelease(machine, this.#folder, chosen)
    await makeLinkedFolders(config, this.#folder)
    // The release before may be gone, or there was none.
    const renewed = this.#folder.renewTimes(release, this.#running).catch(() => undefined)
    this.#running = release
    await Promise.race([renewed, sleep(RENEW_MS_MAX, undefined, { ref: false })])
    return config
  }

  /** The configuration of a release that the member does not serve. */
  async other(
    local: Choice,
    release: string,
    variables: ProjectVariables | undefined,
  ): Promise<Config> {
    const machine = await this.readMachine(local)
    const map = await activeMap(machine, this.#folder, local)
    return loadRelease(machine, this.#folder, { release, map, variables })
  }

  async check(check: Omit<Check, 'machine' | 'folder'>): Promise<Checked> {
    const machine = await this.readMachine(check.local)
    const lacks = check.role === 'node' ? await this.#lackedInterpreters(check.release) : []
    // A node that runs no Python needs none, so the lack only explains other failures.
    const { findings, ...others } = await checkRelease({
      ...check,
      machine,
      folder: this.#folder,
    }).catch((error: unknown) => refuse([toAriesError(error).message, ...lacks].join('\n')))
    return { ...others, findings: { ...findings, warnings: [...findings.warnings, ...lacks] } }
  }

  async #lackedInterpreters(release: string): Promise<string[]> {
    const { interpreters = [] } = await this.#folder.summaryOf(release)
    return interpreters
      .filter((path) => !existsSync(path))
      .map(
        (path) =>
          `a virtual environment needs ${path}, which this machine lacks; install that Python, or make the environment with the Python of the machines`,
      )
  }
}
