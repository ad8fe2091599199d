/** The commands of one deploy on this node, from the start of their new copies until they are accepted or given up. */
import { AriesError } from '../../base/errors.ts'
import type { Config } from '../../config/schema.ts'
import type { CommandFacts, Side, Tally } from '../../wire/trial.ts'
import type { CommandCode } from './command-code.ts'
import type { Copies, NextSet } from './copies.ts'

export class CommandRollout {
  readonly #copies: Copies
  readonly #next: NextSet
  /** Whether the deploy may still wait for copies. */
  readonly #isWanted: () => boolean
  #old: readonly CommandCode[] = []
  #fresh: readonly CommandCode[] = []
  /** The old code whose copies have had to make way. */
  #stopped: readonly CommandCode[] = []
  /** The new code whose failure does not stop the deploy. */
  #excused: readonly CommandCode[] = []

  constructor(copies: Copies, generation: number, isWanted: () => boolean) {
    this.#copies = copies
    this.#isWanted = isWanted
    this.#next = {
      generation,
      codeRelease: undefined,
      codes: new Map(),
      shareOf: () => 0,
      isSwitched: false,
    }
  }

  get facts(): CommandFacts[] {
    return this.#fresh.map(({ name, names, seats, config }) => ({
      name,
      copies: seats.length,
      isAdded: !this.#old.some((old) => names.includes(old.name)),
      hasMovedAway: !seats[0] && this.#old.some((old) => names.includes(old.name) && old.seats[0]),
      stopsFirst: this.#copies.stopsFirst(name),
      ...(config.isBackground && { isBackground: true }),
    }))
  }

  /** The recent requests of the old code that will not run beside the new code. */
  get pasts(): Tally[] {
    const alone = this.#old.filter(
      ({ name, config }) => !config.isBackground && this.#copies.stopsFirst(name),
    )
    return alone.map((old) => ({ ...old.past, name: old.among(this.#next.codes)!.name }))
  }

  /** Undefined: the new code has no command. */
  get copyCount(): number | undefined {
    return this.#fresh.length > 0 ? this.#fresh.flatMap(({ seats }) => seats).length : undefined
  }

  get crashes(): Record<Side, string[]> {
    const of = (codes: readonly CommandCode[]): string[] => codes.flatMap(({ crashes }) => crashes)
    return { old: of(this.#old), new: of(this.#fresh) }
  }

  /** Starts the new copies that may run beside the old ones, and resolves when they are ready. They get no clients yet. */
  async start(config: Config, mayStartLow = false): Promise<void> {
    const copies = this.#copies
    const { generation, codes } = this.#next
    const isNew = config.release === undefined || config.isNew === true
    for (const [name, command] of config.commands ?? []) {
      const old = copies.accepted.codes.get(name)
      // A removed command only serves until the fronts have dropped its routes.
      const code = command.isRemoved
        ? old
        : copies.codeOf({ config: command, generation, all: config, isNew })
      if (code) codes.set(name, code)
    }
    this.#fresh = [...codes.values()].filter((code) => code.generation === generation)
    for (const { otherName } of this.#fresh) if (otherName) codes.delete(otherName)
    this.#old = this.#fresh.flatMap((code) => code.among(copies.accepted.codes) ?? [])
    // A command that is down anyway must not keep a leaked secret in all other code.
    if (!isNew)
      this.#excused = this.#fresh.filter((code) =>
        isDownWithOtherVariables(code.among(copies.accepted.codes), config),
      )
    // Clients wait for the copies of a command with `stop-first`, or of one that is down. A background process works at once.
    for (const code of this.#fresh)
      code.startsLow =
        mayStartLow &&
        !code.config.isBackground &&
        !copies.stopsFirst(code.name) &&
        !code.among(copies.accepted.codes)?.failure
    copies.next = Object.assign(this.#next, { codeRelease: config.codeRelease })
    await this.#untilReady().finally(() => {
      for (const code of this.#fresh) code.startsLow = false
    })
  }

  /** Replaces the copies of the commands with `stop-first`. `isUrgent`: the old copies stop serving at once. */
  async switchOver(isUrgent: () => boolean): Promise<void> {
    for (const code of this.#earlier) code.isUrgent = isUrgent
    this.#stopped = this.#old.filter(({ name }) => this.#copies.stopsFirst(name))
    this.#next.isSwitched = true
    await this.#untilReady()
  }

  share(shareOf: (name: string) => number): void {
    this.#next.shareOf = shareOf
    this.#copies.round()
  }

  /** The old copies end when they have finished their responses. */
  accept(): void {
    const copies = this.#copies
    if (copies.next !== this.#next) return
    copies.accepted = this.#next
    copies.next = undefined
    copies.round()
  }

  /** The new copies end, and the old copies that `stop-first` has stopped start again. */
  giveUp(): void {
    const copies = this.#copies
    if (copies.next !== this.#next) return
    for (const fresh of this.#fresh) fresh.isUrgent = () => true
    for (const code of this.#earlier) code.isUrgent = () => false
    copies.next = undefined
    copies.round()
  }

  /** Resolves when the fronts send to the code that the node runs now. After `giveUp`, the old copies may have to start first. */
  async settle(): Promise<void> {
    const copies = this.#copies
    const isComing = (code: CommandCode): boolean =>
      copies.isWanted(code) && code.seats.some(({ isReady, failure }) => !isReady && !failure)
    await copies.until(() => !this.#stopped.some(isComing))
    await copies.untilKnown()
  }

  /** The old code, and the code before it that still has copies. */
  get #earlier(): CommandCode[] {
    return this.#fresh.flatMap((fresh) => this.#copies.othersOf(fresh))
  }

  async #untilReady(): Promise<void> {
    const copies = this.#copies
    const isOver = (): boolean => copies.next !== this.#next || !this.#isWanted()
    const isExcused = (code: CommandCode): boolean =>
      this.#excused.includes(code) && code.failure !== undefined
    const failure = (): string | undefined =>
      this.#fresh.find((code) => code.failure && !isExcused(code))?.failure
    const isPlacing = copies.watchPlacing()
    const isReady = (code: CommandCode): boolean =>
      !isPlacing(code) && (!copies.isWanted(code) || code.hasStarted || isExcused(code))
    await copies.until(() => this.#fresh.every(isReady) || isOver() || failure() !== undefined)
    if (this.#fresh.every(isReady) && (copies.next === this.#next || this.#fresh.length === 0))
      return
    throw new AriesError('ARIES_E_NO_TARGET', failure() ?? 'the deploy was cancelled')
  }
}

function isDownWithOtherVariables(old: CommandCode | undefined, next: Config): boolean {
  if (old?.failure === undefined || old.seats.some(({ isReady }) => isReady)) return false
  const { codeRelease, variables } = old.source.all
  return codeRelease === next.codeRelease && variables?.id !== next.variables?.id
}
