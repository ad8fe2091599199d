import type { Bug } from './find-bug.ts'

/** Bugs to be found by the simulation of moves. */
export interface MoveBug extends Bug {
  readonly phase:
    | 'claim'
    | 'prepare'
    | 'copy'
    | 'fence'
    | 'commit'
    | 'switch'
    | 'clean'
    | 'rest'
    | 'deletion'
    | 'alarm'
    | 'database'
}

export const BUGS: readonly MoveBug[] = [
  {
    name: 'a host takes a worker for new that has an owner',
    phase: 'claim',
    file: 'host/new-workers.ts',
    in: 'NewWorkers.#claim',
    instead: `async (original, id, name) => {
      const deps = this.#deps
      const claim = async (request) => {
        const made = await deps.store.claim(request)
        return made.ok ? made : { ok: true, epoch: made.owner?.epoch ?? 1 }
      }
      this.#deps = { ...deps, store: { claim } }
      const claimed = original(id, name)
      this.#deps = deps
      return claimed
    }`,
  },
  {
    name: 'a move that breaks before its fence has no end',
    phase: 'prepare',
    file: 'host/moves/protocol/source.ts',
    in: 'Source.#fail',
    instead: `(original, ...args) =>
      this.#phase === 'prepare' || this.#phase === 'copy' ? [] : original(...args)`,
    needsWalk: true,
  },
  {
    name: 'changes of turns during the copy are not sent',
    phase: 'copy',
    file: 'host/moves/copy.ts',
    in: 'Copy.onTurn',
    instead: '(original, ...args) => this.#worker.isPaused && original(...args)',
  },
  {
    name: 'the fence does not wait for the commits under way',
    phase: 'fence',
    file: 'host/worker/open-worker.ts',
    in: 'OpenWorker.#checkQuiet',
    instead: `() => {
      if (!this.isPaused || this.running.size > 0) return
      this.isQuiet = true
      const onQuiet = this.#onQuiet
      this.#onQuiet = undefined
      onQuiet?.()
    }`,
  },
  {
    name: 'a source goes on under its old epoch when it hears nothing',
    phase: 'commit',
    file: 'host/moves/protocol/source.ts',
    in: 'Source.#fail',
    instead: `(original, failure, nowMs) => {
      if (this.#phase !== 'commit') return original(failure, nowMs)
      const resume = { do: 'resume', epoch: this.init.epoch }
      return [resume, ...this.#end({ kind: 'aborted', ...failure }, nowMs)]
    }`,
    needsWalk: true,
  },
  {
    name: 'a target whose claim has no answer takes it for granted',
    phase: 'commit',
    file: 'host/moves/protocol/target.ts',
    in: 'Target.#claimed',
    instead: `(original, outcome, nowMs) =>
      outcome.why === 'unknown'
        ? this.#open(this.#epoch + 1, true, nowMs)
        : original(outcome, nowMs)`,
  },
  {
    name: 'a source that lost the claim goes on all the same',
    phase: 'commit',
    file: 'host/moves/protocol/source.ts',
    in: 'Source.#claimed',
    instead: `(original, outcome, nowMs) =>
      outcome.why === 'conflict' && outcome.node === this.init.target
        ? this.#resume(outcome.epoch, nowMs)
        : original(outcome, nowMs)`,
    needsWalk: true,
  },
  {
    name: 'requests that waited at the source are not passed on',
    phase: 'switch',
    file: 'host/moves/moves.ts',
    in: 'Moves.#handOver',
    instead: `(original, worker, owner) => {
      original(worker, owner)
      return []
    }`,
  },
  {
    name: 'the fronts are not told where the sessions went',
    phase: 'switch',
    file: 'host/sessions/sessions.ts',
    in: 'HostSessions.onMoved',
    instead: `(original, worker, owner) => {
      for (const session of worker.sessions.values()) session.link = undefined
      original(worker, owner)
    }`,
  },
  {
    name: 'the control loop does not hear that a source took its worker back',
    phase: 'clean',
    file: 'host/moves/move-source.ts',
    in: 'MoveSource.#apply',
    instead: `(original, effect) => {
      if (effect.do === 'resume') this.#deps.worker.resume(effect.epoch)
      else original(effect)
    }`,
  },
  {
    name: 'a worker that has moved is thought to be moving for ever',
    phase: 'clean',
    file: 'host/moves/moves.ts',
    in: 'Moves.move',
    instead: `async (original, order) => {
      const report = await original(order)
      this.#leaving.set(formatWorkerId(order.id), order.to.node)
      return report
    }`,
  },
  {
    name: 'an answer leaves before its commit',
    phase: 'rest',
    file: 'host/worker/turns/turn-commits.ts',
    in: 'TurnCommits.releaseWhenDurable',
    instead: '(original, turn) => (this.#finished.length === 0 ? release(turn) : original(turn))',
  },
  {
    name: 'a failed commit is taken for one that was not sent',
    phase: 'rest',
    file: 'host/worker/turns/turn-commits.ts',
    in: 'outcomeUnknown',
    instead: "() => new AriesError('ARIES_E_STORE', 'the store does not answer')",
  },
  {
    name: 'replies are forgotten when the worker opens',
    phase: 'rest',
    file: 'host/worker/turns/replies.ts',
    in: 'Replies.#read',
    instead: '() => new Map()',
  },
  {
    name: 'the log of durable sessions does not say which messages were handled',
    phase: 'rest',
    file: 'host/worker/sessions/session-events.ts',
    in: 'eventsOf',
    instead: '(original, turn, numbers) => original({ ...turn, received: [] }, numbers)',
  },
  {
    name: 'messages overtake one that the store did not take',
    phase: 'rest',
    file: 'host/worker/sessions/session-inbox.ts',
    in: 'MessageMail.undone',
    instead: '() => undefined',
  },
  {
    name: 'a deleted worker is removed although its next life has begun',
    phase: 'deletion',
    file: 'host/worker/worker-table.ts',
    in: 'endIfDeleted',
    instead: `(_original, worker) => {
      if (!worker.dropped) worker.end()
    }`,
  },
  {
    name: 'a deletion forgets the stored replies',
    phase: 'deletion',
    file: 'host/worker/alarms/schedules.ts',
    in: 'deleteWorker',
    instead: `(original, state) =>
      original({
        reserved: (name) => state.reserved(name),
        deleteAll: (_survives, rest) => state.deleteAll(() => false, rest),
      })`,
  },
  {
    name: 'the epochs of a name begin again after its deletion',
    phase: 'deletion',
    file: '../test/simulator/cluster/store.ts',
    in: 'VirtualStore.claim',
    instead: `(original, request) => {
      this.#lastEpoch = 0
      return original(request)
    }`,
  },
  {
    name: 'an alarm that rings takes the others with it',
    phase: 'alarm',
    file: 'host/worker/alarms/alarm-book.ts',
    in: 'without',
    instead: `(original, alarms, alarm, nowMs) => {
      const stays = (one) => one.name === null && alarm.name !== null
      return original(alarms.filter((one) => isSameAlarm(one, alarm) || stays(one)), alarm, nowMs)
    }`,
  },
  {
    name: 'an alarm rings although it was removed',
    phase: 'alarm',
    file: 'host/worker/alarms/alarm-clock.ts',
    in: 'alarmSetting',
    instead: `(original, state, clock) => {
      const setting = original(state, clock)
      return { ...setting, set: (at, ...args) => at === null || setting.set(at, ...args) }
    }`,
  },
  {
    name: 'some changed pages of a database are not committed',
    phase: 'database',
    file: 'host/worker/sql/page-sections.ts',
    in: 'PageSections.#add',
    instead: '(original, group, ...args) => group === 1 || original(group, ...args)',
  },
  {
    name: 'a transaction that the state refused stays in the file',
    phase: 'database',
    file: 'host/worker/sql/worker-database.ts',
    in: 'WorkerDatabase.rollBack',
    instead: `(original) => {
      if (this.#sqlite?.paged.db.isOpen) this.#sqlite.isAhead = false
      original()
    }`,
  },
  {
    name: 'a failed turn leaves its transaction open',
    phase: 'database',
    file: 'host/worker/sql/worker-database.ts',
    in: 'WorkerDatabase.rollBack',
    instead: `(original) => {
      const { paged, isAhead, isBlank } = this.#sqlite ?? {}
      if (isAhead || isBlank || !paged?.db.isTransaction) original()
      else this.endStatements()
    }`,
  },
  {
    name: 'old pages are read after a checkpoint',
    phase: 'database',
    file: 'host/worker/sql/file-database.ts',
    in: 'FileDatabase.checkpoint',
    instead: `(original, bytesMax) => {
      const positions = new Map(this.#logPositions)
      original(bytesMax)
      this.#logPositions = positions
    }`,
  },
  {
    name: 'a large database arrives without the last changes',
    phase: 'database',
    file: 'host/worker/sql/arriving-sections.ts',
    in: 'ArrivingSections.set',
    instead: `(original, name, value) =>
      this.source instanceof DatabaseDraft && isOfDatabase(name) && this.has(name)
        ? this
        : original(name, value)`,
  },
  {
    name: 'the file of a database is shared without the pages in its log',
    phase: 'database',
    file: 'host/worker/sql/file-database.ts',
    in: 'FileDatabase.completeFile',
    instead: '() => this.#file',
  },
]

/** Bugs to be found by the area `outage`. */
export const OUTAGE_BUGS: readonly Bug[] = [
  {
    name: 'an alarm runs although the store is away',
    file: 'host/worker/alarms/alarm-clock.ts',
    in: 'alarmMail',
    instead: `(original, deps, onEnd, handlers) =>
      original(deps, onEnd, { ...handlers, inOutage: 'runs' })`,
  },
  {
    name: 'a write that never reached the store is applied later',
    file: 'host/worker/turns/turn-commits.ts',
    in: 'TurnCommits.#firstUnsentWrite',
    instead: '() => Number.POSITIVE_INFINITY',
  },
  {
    name: 'a worker goes on with the changes that were withdrawn',
    file: 'host/worker/live-instance.ts',
    in: 'LiveInstance.reload',
    instead: '() => undefined',
  },
]
