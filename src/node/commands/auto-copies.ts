/** Gives the scalers of `copies: auto` what the node knows, and finds the commands with a fixed number that could use one. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Logger } from '../../base/log.ts'
import { systemText } from '../../base/system-files.ts'
import type { Clock } from '../../base/world.ts'
import { COPIES_MAX } from '../../config/schema/plain.ts'
import { USHER } from '../../placement/limits.ts'
import { isAbove, type MemoryUse, roomBelow } from '../../placement/memory-limits.ts'
import type { knock } from '../../programs/knocking.ts'
import type { Traffic } from '../../wire/traffic.ts'
import type { CommandCode } from './command-code.ts'
import { CopyDemand, type DemandFacts } from './copy-demand.ts'
import { CopyScaler, type Scale, type ScaleReason } from './copy-scaler.ts'
import type { Seat } from './seat.ts'

const PROBE_MS = 1_000
/** A fixed number is too low when requests have waited for this long. */
const FULL_MS = 10_000

const WORDS: Readonly<Record<ScaleReason, string>> = {
  waiting: 'requests wait for it',
  'no help': 'more copies have not brought more answers',
  'no start': 'a further copy has not started',
  idle: 'the others were idle',
  needed: 'fewer copies have answered less',
  memory: 'memory is short',
}

export interface AutoCopiesDeps {
  /** Undefined before the first measurement, and outside Linux. */
  readonly machine: () => (MemoryUse & { readonly cpu: number; readonly cores: number }) | undefined
  readonly knock: typeof knock
  readonly clock: Clock
  readonly log: Logger
}

interface Probed {
  probe?: { readonly sentMs: number; tookMs?: number; readonly earlierMs: number | undefined }
  probes: number
}

interface Scaled extends Probed {
  readonly scaler: CopyScaler
  readonly file: string
  saved: number | undefined
}

type Facts = DemandFacts & { readonly ready: readonly Seat[] }

interface Round {
  /** The accepted code, and all code that has copies. */
  readonly accepted: ReadonlyMap<string, CommandCode>
  readonly all: readonly CommandCode[]
  /** The node deploys, is drained or gets no requests, so the numbers stay. */
  readonly isHeld: boolean
  /** Undefined: a front does not report it. */
  readonly trafficOf: (command: string) => Traffic[] | undefined
}

export class AutoCopies {
  readonly #deps: AutoCopiesDeps
  /** By command, through all deploys. */
  readonly #scaled = new Map<string, Scaled>()
  readonly #fixed = new WeakMap<CommandCode, Probed & { readonly demand: CopyDemand }>()
  /** The memory that saved numbers have claimed. Their copies start together, so none of it is in use yet. */
  #claimedBytes = 0

  constructor(deps: AutoCopiesDeps) {
    this.#deps = deps
  }

  /** A command that gets `copies: auto` begins with the copies that it has. `all`: see `Round`. */
  copiesOf(code: CommandCode, all: readonly CommandCode[]): number {
    const { scaler } = this.#scaled.getOrInsertComputed(code.name, () => {
      const file = `${code.file}.scale.json`
      const earlier = all.filter(({ name }) => code.names.includes(name))
      const running = Math.max(
        0,
        ...earlier.map(({ seats }) => seats.filter(({ isReady }) => isReady).length),
      )
      const scale = running > 0 ? { copies: running } : this.#read(file)
      // Copies that have just started would overwrite the saved memory with too little, or none.
      const saved = running > 0 ? undefined : scale.copies
      return { scaler: new CopyScaler(scale), file, saved, probes: 0 }
    })
    return Math.min(scaler.copies, code.config.copiesMax ?? COPIES_MAX)
  }

  /** Whether requests wait for its fixed number of copies, beside an idle core. */
  isFull(code: CommandCode): boolean {
    return (this.#fixed.get(code)?.demand.waitingMs ?? 0) >= FULL_MS && this.#hasIdleCore
  }

  get #hasIdleCore(): boolean {
    const { cores = 0, cpu = 0 } = this.#deps.machine() ?? {}
    return cores - cpu >= 0.5
  }

  /** Whether the copies that its scaler gives up may take any time for their responses, because nothing needs their memory. */
  isPatient({ name }: CommandCode): boolean {
    const scaler = this.#scaled.get(name)?.scaler
    const machine = this.#deps.machine()
    if (!scaler || !machine) return false
    return scaler.reason !== 'memory' && !isAbove(USHER.above, machine)
  }

  /** `ms` have passed. */
  step(ms: number, round: Round): void {
    const { accepted, all, isHeld, trafficOf } = round
    for (const name of this.#scaled.keys())
      if (!all.some((code) => code.name === name && code.isAuto)) this.#scaled.delete(name)
    for (const code of accepted.values()) {
      if (code.isCounted || code.config.isBackground || code.seats.length === 0) continue
      const traffic = trafficOf(code.name)
      const scaled = code.isAuto ? this.#scaled.get(code.name) : undefined
      const ready = code.seats.filter(({ isReady, isWanted }) => isReady && isWanted)
      const cpu = ready.reduce((sum, { info }) => sum + (info.cpu ?? 0), 0)
      const facts = traffic && !isHeld ? { traffic, copies: ready.length, cpu, ready } : undefined
      if (scaled && facts) this.#scale(ms, code, scaled, facts, round)
      else if (scaled) scaled.scaler.hold()
      if (!scaled && facts && code.config.lifecycle !== 'stop-first') this.#watch(ms, code, facts)
      else this.#fixed.delete(code)
    }
  }

  /** Only a probe finds a queue that is as old as the copies, as after a push under load. */
  #watch(ms: number, code: CommandCode, facts: Facts): void {
    const fixed = this.#fixed.getOrInsertComputed(code, () => ({
      demand: new CopyDemand(),
      probes: 0,
    }))
    const probeMs = this.#hasIdleCore ? this.#probe(code, fixed, facts) : undefined
    // Some programs never close a probe. The second one is sent when the first has been closed.
    fixed.demand.add(ms, { ...facts, probeMs: fixed.probes > 1 ? probeMs : undefined })
  }

  #scale(ms: number, code: CommandCode, scaled: Scaled, facts: Facts, round: Round): void {
    const machine = this.#deps.machine()
    if (!machine) return
    const { scaler } = scaled
    const before = scaler.copies
    const failure = code.failure
    const copyBytes = copyBytesOf(code)
    scaler.step(ms, {
      ...facts,
      probeMs: this.#probe(code, scaled, facts),
      copiesMax: code.config.copiesMax ?? COPIES_MAX,
      hasFailed: failure !== undefined,
      idleCores: machine.cores - machine.cpu,
      copyBytes,
      spareBytes: roomBelow(USHER.above, machine) - this.#reservedBytes(round),
    })
    const { copies, reason, scale } = scaler
    if (scale.copies > (scaled.saved ?? scale.copies))
      this.#deps.log.info(
        { command: code.name, copies: scale.copies },
        `the command ${code.name} keeps ${scale.copies} copies, because they have helped`,
      )
    if (copies !== before && reason)
      this.#deps.log[failure ? 'warn' : 'info'](
        { command: code.name, from: before, copies },
        `the command ${code.name} gets ${copies === 1 ? '1 copy' : `${copies} copies`}: ${WORDS[reason]}`,
      )
    if (scale.copies === scaled.saved) return
    scaled.saved = scale.copies
    try {
      mkdirSync(dirname(scaled.file), { recursive: true })
      writeFileSync(scaled.file, JSON.stringify({ ...scale, copyBytes }))
    } catch (error) {
      this.#deps.log.debug({ err: error }, 'the number of copies was not saved')
    }
  }

  /** The memory that a push would need beyond what is in use: for each copy a second one, and less the copies that end. */
  #reservedBytes({ accepted, all }: Round): number {
    let bytes = 0
    for (const code of all) {
      const copyBytes = copyBytesOf(code)
      const wanted = accepted.get(code.name) === code ? this.#wantedOf(code) : 0
      bytes += wanted * copyBytes * (code.config.lifecycle === 'stop-first' ? 1 : 2)
      for (const { info } of code.seats) bytes -= info.memoryBytes ?? 0
    }
    return bytes
  }

  /** With the copies that it has got in this round. */
  #wantedOf({ name, seats }: CommandCode): number {
    const wanted = seats.filter(({ isWanted }) => isWanted).length
    return wanted && (this.#scaled.get(name)?.scaler.copies ?? wanted)
  }

  /** A connection without a request waits in the same queue as requests, but runs no handler. */
  #probe(code: CommandCode, probed: Probed, facts: Facts) {
    const { clock, knock } = this.#deps
    const { probe } = probed
    const { ready, traffic } = facts
    const nowMs = clock.nowMs()
    const open = traffic.reduce((sum, each) => sum + each.open, 0)
    const isAsked = open > ready.length && ready.length > 0 && code.probe.hangMs !== undefined
    if (probe && probe.tookMs === undefined)
      return isAsked ? Math.max(probe.earlierMs ?? 0, nowMs - probe.sentMs) : undefined
    if (!isAsked) return undefined
    if (probe && nowMs - probe.sentMs < PROBE_MS) return probe.tookMs
    const { host, port, gone } = ready[probed.probes++ % ready.length]!.copy!
    const isRecent = probe !== undefined && nowMs - probe.sentMs - probe.tookMs! < 2 * PROBE_MS
    const next: Probed['probe'] = { sentMs: nowMs, earlierMs: isRecent ? probe.tookMs : undefined }
    probed.probe = next
    void knock({ host, port, sendProxy: code.probe.sendProxy }, gone.signal).then(
      () => (next.tookMs = clock.nowMs() - nowMs),
    )
    return next.earlierMs
  }

  /** The machine may have less room than in the last life of the node. */
  #read(file: string): Scale {
    try {
      const { copies, copyPerSecond, copyBytes } = JSON.parse(systemText(file)!)
      if (!Number.isInteger(copies) || !(copyBytes > 0)) return { copies: 1 }
      const freeBytes = process.availableMemory() - this.#claimedBytes
      const fitting = Math.max(1, Math.min(copies, Math.floor(freeBytes / (2 * copyBytes))))
      this.#claimedBytes += 2 * fitting * copyBytes
      return { copies: fitting, copyPerSecond }
    } catch {
      return { copies: 1 }
    }
  }
}

function copyBytesOf({ seats }: CommandCode): number {
  return Math.max(0, ...seats.map(({ info }) => info.memoryBytes ?? 0))
}
