/** A front with one shard and its origin, for runs that need no other proxy. */
import type { ChildProcess } from 'node:child_process'
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { freePorts } from '../../test/helpers/ports.ts'
import { memoryOf } from '../processes.ts'
import { CERTIFICATE, type Ports, type Setup } from './configs.ts'
import { startAries } from './contenders.ts'
import { forkPinned, LOAD_CORE, stopProcess } from './pinned.ts'

const ORIGIN = fileURLToPath(new URL('./origin-child.ts', import.meta.url))

export class AriesFront {
  readonly ports: Ports
  readonly #child: ChildProcess
  readonly #origin: ChildProcess
  readonly #folder: string

  private constructor(children: readonly [ChildProcess, ChildProcess], setup: Setup) {
    ;[this.#child, this.#origin] = children
    this.ports = setup.ports
    this.#folder = setup.folder
  }

  /** `front`: limits that differ from the defaults. */
  static async start(front: object = {}): Promise<AriesFront> {
    const folder = mkdtempSync(join(tmpdir(), 'aries-front-'))
    const [http, https, tcp] = (await freePorts(3)) as [number, number, number]
    const origin = await forkPinned<Setup['origin']>(LOAD_CORE, ORIGIN)
    const setup = {
      folder,
      ports: { http, https, tcp },
      origin: origin.told,
      certificate: CERTIFICATE,
    }
    const child = await startAries(setup, front)
    return new AriesFront([child, origin.child], setup)
  }

  get pid(): number {
    return this.#child.pid!
  }

  /** Memory of the whole process, in bytes. */
  get memory(): number {
    return memoryOf([this.pid])
  }

  get openFiles(): number {
    return readdirSync(`/proc/${this.pid}/fd`).length
  }

  async stop(): Promise<void> {
    await Promise.all([this.#child, this.#origin].map(stopProcess))
    rmSync(this.#folder, { recursive: true, force: true })
  }
}
