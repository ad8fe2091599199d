/** Finds all processes of a program. Outside Linux, they are its process group. */
import { setTimeout as sleep } from 'node:timers/promises'
import { signalGroup } from '../base/signals.ts'
import { systemText } from '../base/system-files.ts'
import { type ProcessEntry, processEntry, runningProcesses, sharedSearch } from './processes.ts'

/** Between two searches of the whole machine, only the known processes are looked at. */
const POLL = { ms: 20, perSearch: 25 }

export class ProcessTree {
  /** The first process, which leads a session. */
  readonly leader: number
  /** Programs such as `timeout` begin a further group, and those such as turbo a further session. */
  sessions: ReadonlySet<number>
  readonly #mark: string | undefined
  readonly #startTicks: number
  /** The sessions whose variables have been read. */
  #seen: ReadonlySet<number> = new Set()

  /** `mark`: a `NAME=value` that all its processes inherit. Without it, a process that calls `setsid` leaves the tree. */
  constructor(leader: number, mark?: string) {
    this.leader = leader
    this.sessions = new Set([leader])
    this.#mark = mark
    this.#startTicks = processEntry(leader)?.startTicks ?? 0
  }

  /** Its running processes, without those of other users, which cannot be ended. */
  find(all = runningProcesses()): ProcessEntry[] {
    if (this.#mark !== undefined && all.length > 0) this.#followSessions(all, this.#mark)
    return all.filter(({ session, group }) => this.sessions.has(session) && signalGroup(group, 0))
  }

  signalAll(signal: NodeJS.Signals, processes = this.find()): void {
    for (const group of new Set([this.leader, ...processes.map((each) => each.group)]))
      signalGroup(group, signal)
  }

  /** Resolves when no process is left. `onFound` gets the others at first, whenever one has ended, and now and then. */
  async untilGone(onFound: (processes: ProcessEntry[]) => void, stop?: AbortSignal): Promise<void> {
    const runs = ({ pid }: ProcessEntry): boolean => processEntry(pid)?.isRunning === true
    while (!stop?.aborted) {
      let processes = this.find(await sharedSearch())
      // A search misses a process that is started meanwhile by one that then ends.
      if (processes.length === 0) processes = this.find(await sharedSearch())
      if (stop?.aborted) return
      const isBlind = processEntry(process.pid) === undefined
      if (processes.length === 0 && !(isBlind && signalGroup(this.leader, 0))) return
      onFound(processes)
      let polls = 0
      do await sleep(POLL.ms)
      while (++polls < POLL.perSearch && !isBlind && processes.every(runs))
    }
  }

  #followSessions(all: readonly ProcessEntry[], mark: string): void {
    const bySession = Map.groupBy(all, ({ session }) => session)
    const sessionOf = new Map(all.map(({ pid, session }) => [pid, session]))
    // The number of an empty session may be given to another.
    const own = new Set([this.leader, ...this.sessions.intersection(bySession)])
    // The parent of a daemon has ended, so only its variables tell where it comes from.
    for (const [session, members] of bySession) {
      const isNew =
        !this.#seen.has(session) && members.every((each) => each.startTicks >= this.#startTicks)
      if (isNew && members.some(({ pid }) => variablesOf(pid).includes(mark))) own.add(session)
    }
    // A wrapper may withhold variables from its children. The loop also visits what it adds.
    for (const known of own)
      for (const { parent, session } of all) if (sessionOf.get(parent) === known) own.add(session)
    this.#seen = new Set(bySession.keys())
    this.sessions = own
  }
}

function variablesOf(pid: number): string[] {
  return systemText(`/proc/${pid}/environ`)?.split('\0') ?? []
}
