/** Turns what a front counts at the copies into the rates by which nodes choose their number of copies. Pure. */
import type { CopyList, CopyWork } from '../../wire/copies.ts'
import { type AnswerTimes, addAnswers, type Traffic } from '../../wire/traffic.ts'

/** A change of a node's list brings counts early, and a shorter time gives no rate. */
const SPAN_MS_MIN = 500

interface NodeTraffic {
  sinceMs: number
  /** By command. */
  readonly answers: Map<string, AnswerTimes | undefined>
  /** By command: the sum of the fastest times of the copies, each once for each of its answers. */
  readonly fastestMs: Map<string, number>
  last: ReadonlyMap<string, Omit<Traffic, 'clusterPerSecond'>>
}

export class CopyTraffic {
  readonly #nodes = new Map<string, NodeTraffic>()

  add(node: string, copies: CopyList['copies'], work: Record<string, CopyWork>, nowMs: number) {
    const own = this.#nodes.getOrInsertComputed(node, () => ({
      sinceMs: nowMs,
      answers: new Map(),
      fastestMs: new Map(),
      last: new Map(),
    }))
    const open = new Map<string, number>()
    for (const { id, command } of copies) {
      own.answers.set(command, addAnswers(own.answers.get(command), work[id]?.answers))
      const { count = 0, fastestMs = 0 } = work[id]?.answers ?? {}
      own.fastestMs.set(command, (own.fastestMs.get(command) ?? 0) + count * fastestMs)
      open.set(command, (open.get(command) ?? 0) + (work[id]?.open ?? 0))
    }
    const spanMs = nowMs - own.sinceMs
    if (spanMs < SPAN_MS_MIN) return
    own.last = new Map(
      Array.from(own.answers, ([command, answers]) => [
        command,
        {
          perSecond: (1_000 * (answers?.count ?? 0)) / spanMs,
          unanswered: (answers?.totalMs ?? 0) / spanMs,
          queued: (answers?.queuedMs ?? 0) / spanMs,
          open: open.get(command) ?? 0,
          ...(answers && {
            fastestMs: answers.fastestMs,
            copyFastestMs: own.fastestMs.get(command)! / answers.count,
          }),
        },
      ]),
    )
    own.answers.clear()
    own.fastestMs.clear()
    own.sinceMs = nowMs
  }

  forget(node: string): void {
    this.#nodes.delete(node)
  }

  /** By command. Leaves out the commands without requests. */
  of(node: string): Record<string, Traffic> {
    const traffic: Record<string, Traffic> = {}
    for (const [command, own] of this.#nodes.get(node)?.last ?? []) {
      const rates = this.#nodes.values().map(({ last }) => last.get(command)?.perSecond ?? 0)
      const clusterPerSecond = rates.reduce((sum, rate) => sum + rate)
      if (clusterPerSecond + own.open > 0) traffic[command] = { ...own, clusterPerSecond }
    }
    return traffic
  }
}
