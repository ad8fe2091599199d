/** Reads the files of a machine and of its releases for one member. `Follower` decides which release that is. */
import { loadConfig } from '../../config/load.ts'
import type { Config } from '../../config/schema.ts'
import type { Choice } from '../shared/ledger.ts'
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

/** `local`, in all methods: see `MemberRecord`. */
export class Loader {
  /** As last read. */
  machine: Machine | undefined
  /** The members in the cluster file, as last read. */
  peers: readonly Peer[] = []
  readonly #source: MachineSource
  readonly #folder: ReleaseFolder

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
  async toRun(local: Choice, release: string | undefined, map?: MapSource): Promise<Config> {
    const machine = await this.readMachine(local)
    if (release === undefined || machine.folder === undefined)
      return loadConfig(this.#source.file, this.#source)
    const chosen = { release, map: map ?? (await activeMap(machine, this.#folder, local)) }
    const config = await loadRelease(machine, this.#folder, chosen)
    await makeLinkedFolders(config, this.#folder)
    return config
  }

  /** The configuration of a release that the member does not serve. */
  async other(local: Choice, release: string): Promise<Config> {
    const machine = await this.readMachine(local)
    const map = await activeMap(machine, this.#folder, local)
    return loadRelease(machine, this.#folder, { release, map })
  }

  async check(check: Omit<Check, 'machine' | 'folder'>): Promise<Checked> {
    const machine = await this.readMachine(check.local)
    return checkRelease({ ...check, machine, folder: this.#folder })
  }
}
