/** One case through one proxy: what its clients and its server share, and what both do alike. */
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Case, Exchange, Message } from './cases.ts'
import { TEXT } from './proxies.ts'
import { Heard, type Outlet, type Wire } from './wire.ts'

/** One exchange of one client, or its raw connection. */
export interface Scene extends Exchange {
  /** Its request carries this in `X-Scene`. */
  readonly id: string
  readonly client: number
  atServer: Heard
  readonly atClient: Heard
  isBegun?: true
  attempts: number
  /** Whatever else was seen. */
  readonly notes: Record<string, string>
}

const TICK_MS = 250

let serial = 0

export class Play {
  readonly case: Case
  readonly scenes: Scene[]
  /** What is closed when the play is over. */
  readonly open = new Set<Socket>()
  /** How many requests the server is working on. */
  serving = 0
  isOver = false
  #pausing = 0

  constructor(one: Case) {
    this.case = one
    const exchanges = one.exchanges.length > 0 ? one.exchanges : [{ request: {}, response: {} }]
    const id = String(++serial).padStart(9, '0')
    this.scenes = Array.from({ length: one.clients ?? 1 }, (_, client) =>
      exchanges.map((exchange, i) => {
        const seen = { atServer: new Heard(), atClient: new Heard(), attempts: 0, notes: {} }
        return { ...exchange, ...seen, id: `${id}.${client}.${i}`, client }
      }),
    ).flat()
  }

  async pause(ms = 0): Promise<void> {
    if (ms === 0 || this.isOver) return
    this.#pausing++
    await sleep(ms)
    this.#pausing--
  }

  /** Has no time limit of its own: a play in which nothing happens is over, and what is missing then is the finding. */
  async until(holds: () => unknown): Promise<void> {
    for (let ms = 2; !holds() && !this.isOver; ms = Math.min(2 * ms, 100)) await sleep(ms)
  }

  /** Resolves when no byte has moved for so long. It counts ticks, so that time in which it is starved does not count. */
  async stall(patienceMs: number, signal: AbortSignal): Promise<void> {
    let [moved, quietMs] = [0, 0]
    while (!this.isOver && !signal.aborted && quietMs < patienceMs) {
      await sleep(TICK_MS)
      let now = 0
      for (const socket of this.open) now += socket.bytesRead + (socket.bytesWritten ?? 0)
      quietMs = now === moved && this.#pausing === 0 ? quietMs + TICK_MS : 0
      moved = now
    }
  }

  /** `midway` runs after the first piece, and says whether to go on. */
  async send(
    scene: Scene,
    message: Message,
    outlet: Outlet,
    heard: () => Heard,
    midway?: () => Promise<boolean>,
  ): Promise<boolean> {
    const { bytes = 0, lockstep, quits, pauseMs } = message
    const body = contentOf(scene, bytes)
    const size = Math.ceil(bytes / (message.pieces ?? (quits || midway ? 2 : 1)))
    const isHeld = this.case.route === (message === scene.request ? 'buffered' : 'compress')
    for (let at = 0; at < bytes && !(quits && at + size >= bytes); at += size) {
      await outlet.piece(body.slice(at, at + size))
      if (at + size >= bytes) break
      if (at === 0 && midway && !(await midway())) return false
      const isAwaited = (lockstep || quits) && !isHeld && !midway
      const isAnswered = (): unknown => message === scene.request && scene.atClient.end
      if (isAwaited)
        await this.until(() => heard().body.length >= at + size || heard().end || isAnswered())
      if (at === 0) await this.pause(pauseMs)
    }
    if (quits) outlet.quit(quits)
    else await outlet.finish()
    return !quits
  }

  /** Takes turns with the other side on a raw connection. */
  async talk(scene: Scene, side: 'client' | 'server', wire: Wire): Promise<void> {
    scene.isBegun = true
    // Both sides write into one list, whose order must not depend on who is faster.
    for (const i of this.case.turns.keys()) scene.notes[`turn ${i}`] ??= 'waits'
    for (const [i, { by, does }] of this.case.turns.entries()) {
      const heard = new Heard()
      if (by !== side) {
        if (typeof does === 'number') await wire.bytes(does, heard)
        else await wire.bytes(Infinity, heard)
        const isRight = heard.body === (typeof does === 'number' ? contentOf(scene, does) : '')
        const end = does === 'close' ? wire.end! : 'arrived'
        if (!this.isOver) scene.notes[`turn ${i}`] = isRight ? end : 'lost'
      } else if (typeof does === 'number') await wire.write(contentOf(scene, does))
      else {
        // A reset would overtake what is on its way.
        if (does === 'reset')
          await this.until(() =>
            i === 0 ? scene.attempts > 0 : scene.notes[`turn ${i - 1}`] !== 'waits',
          )
        wire.quit(does)
      }
    }
  }
}

/** Differs from one client and exchange to the next, and not from one proxy to the next. */
function contentOf({ id }: Scene, bytes: number): string {
  const from = Number(id.slice(-3)) * 10_000
  return TEXT.slice(from, from + bytes)
}

export function linesOf({ fields = [], chunks }: Message, length: number | undefined): string[] {
  const framing = chunks
    ? ['Transfer-Encoding: chunked']
    : length === undefined
      ? []
      : [`Content-Length: ${length}`]
  return [
    ...new Set(fields.flatMap((field) => field.replace('…', 'x'.repeat(6_000)).split('\n'))),
    ...framing,
  ]
}
