/** A machine with its disk, on which one member is started and killed. */
import { VirtualProcess } from '../runtime/process.ts'
import { Disk } from './disk.ts'
import { Member } from './member.ts'
import type { PushWorld } from './world.ts'

export class Machine {
  readonly id: string
  readonly role: 'front' | 'node'
  disk: Disk
  member: Member | undefined
  /** No further process of authors' code starts. */
  lacksSecret = false
  /** Undefined: its member serves. */
  downSinceMs: number | undefined = Number.NEGATIVE_INFINITY
  readonly #world: PushWorld<Machine>
  #boots = 0

  constructor(world: PushWorld<Machine>, id: string, role: Machine['role']) {
    this.#world = world
    this.id = id
    this.role = role
    this.disk = new Disk(world, id)
  }

  start(): void {
    if (this.member) return
    const process = new VirtualProcess(this.#world.clock, this.id, this.id)
    process.run(() => {
      this.member = new Member(this.#world, this, process, ++this.#boots)
    })
  }

  kill(): void {
    this.member?.process.kill()
    this.member = undefined
    this.downSinceMs ??= this.#world.clock.nowMs()
  }
}
