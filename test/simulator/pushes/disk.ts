/** Models of `ReleaseFolder` and `Loader`: a release is only its name. */
import { Readable } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'
import { codeStanding } from '../../../src/releases/machine/check.ts'
import type { MemberRecord } from '../../../src/releases/machine/folder.ts'
import type { Loader } from '../../../src/releases/machine/loader.ts'
import { withRunningCode } from '../../../src/releases/machine/machine.ts'
import { EMPTY_LEDGER, releasesOf, releasesToKeep } from '../../../src/releases/shared/ledger.ts'
import { refuse } from '../../../src/releases/shared/manifest.ts'
import { configOf } from './catalog.ts'
import { KEYS, type PushWorld } from './world.ts'

export class Disk {
  readonly id: string
  readonly hasDraft = false
  isFull = false
  saved: MemberRecord = { ledger: EMPTY_LEDGER, local: {}, inUse: [] }
  readonly #world: PushWorld
  readonly #releases = new Set<string>()

  constructor(world: PushWorld, id: string) {
    this.#world = world
    this.id = id
  }

  has(release: string): boolean {
    return this.#releases.has(release)
  }

  mustHave(release: string): void {
    if (!this.has(release)) refuse(`this machine does not have the release ${release}`)
  }

  async releases(): Promise<string[]> {
    return [...this.#releases]
  }

  async summaryOf(release: string) {
    this.mustHave(release)
    return { codeHash: this.#world.catalog.get(release).code }
  }

  manifestOf(release: string): Readable {
    this.mustHave(release)
    return Readable.from([JSON.stringify({ entries: [] })])
  }

  async offer(release: string): Promise<object> {
    await sleep(this.#world.random.next() * 1_000)
    if (!this.has(release)) this.#mustHaveRoom()
    this.#releases.add(release)
    return {}
  }

  async changedFile(): Promise<undefined> {
    return undefined
  }

  async setCurrent(): Promise<void> {}

  async write(record: MemberRecord): Promise<void> {
    await sleep(this.#world.random.next() * 20)
    this.#mustHaveRoom()
    this.saved = record
  }

  async prepareSpare(): Promise<undefined> {}

  async deleteUnused(own: MemberRecord): Promise<void> {
    const kept = [this.saved, own].flatMap(({ ledger, local, inUse }) => [
      ...releasesToKeep(ledger),
      ...releasesOf(local),
      ...inUse,
    ])
    for (const release of this.#releases)
      if (!kept.includes(release)) this.#releases.delete(release)
  }

  #mustHaveRoom(): void {
    if (this.isFull) refuse('the disk is full')
  }
}

export function loaderOf(world: PushWorld, disk: Disk): Loader {
  const { catalog, machines, random } = world
  const machine = { folder: '/', keys: { keys: KEYS }, map: { map: { cluster: 'shop' } } }
  const load = async (_: unknown, release: string) => {
    await sleep(random.next() * 100)
    disk.mustHave(release)
    return configOf(catalog.get(release))
  }
  const check: Loader['check'] = async (input) => {
    const { serving, release } = input
    const loaded = await load(undefined, release)
    const config = await withRunningCode(loaded, disk as never, serving?.code?.())
    const { isBehind, needsDeploy } = codeStanding(input, config)
    const before = serving && catalog.get(serving.member.config.release)
    const changed = before?.routes === catalog.get(release).routes ? [] : ['/*']
    const findings = {
      routes: { added: [], changed, removed: [] },
      commands: { added: [], changed: [], removed: [] },
      settings: [],
      losses: [],
      warnings: [],
      epochs: { active: 1 },
      needsDeploy,
      lacksMap: false,
      hasModules: true,
    }
    return { findings, map: undefined, isBehind } as never
  }
  return {
    machine,
    peers: Array.from(machines.values(), ({ id, role }) => ({ id, role, address: `${id}:1` })),
    readMachine: async () => machine,
    toRun: load,
    other: load,
    check,
  } as unknown as Loader
}
