import { type Board, type BoardRow, toLoadNews } from './board.ts'
import type { Dissemination } from './dissemination.ts'
import { PAYLOAD_BYTES_MAX } from './envelope.ts'
import { figuresOf, type LoadRow, rowBoot } from './load-row.ts'
import { claimOf, type Entry, type MemberTable } from './member-table.ts'
import { type PacketHead, PacketWriter } from './packet.ts'
import { type GossipTimes, retransmitLimit } from './presets.ts'

/**
 * Least size of a packet to a member that may not know us yet. Its response is no larger, and must
 * have room for two claims.
 */
const REQUEST_BYTES_MIN = 160
/** Most rows of the board in one window. As many as fit are sent. */
const WINDOW_ROWS_MAX = 100

interface ComposeOptions {
  /** Include our claim about the receiver even if it is `alive`. */
  readonly accuse?: boolean
  readonly window?: boolean
  readonly bytesMax?: number
}

export interface SendOptions extends ComposeOptions {
  readonly toBoot?: number
  /** Send over TCP, because datagrams may not get through. */
  readonly stream?: boolean
}

export type SendPacket = (
  to: Entry,
  nowMs: number,
  head?: PacketHead,
  options?: SendOptions,
) => void

/**
 * Composes packets. Each starts with the sender's own claim. If the sender does not consider the
 * receiver `alive`, its claim about the receiver follows (Lifeguard's buddy system, for every
 * packet). News and loads fill the remaining space.
 */
export class Composer {
  /** Number of short rows in the last window. */
  rowsSent = 0
  /** Hash of the present map. */
  mapHash: string
  readonly #self: Entry
  readonly #table: MemberTable
  readonly #board: Board
  readonly #news: Dissemination
  readonly #times: GossipTimes
  readonly #writer = new PacketWriter(PAYLOAD_BYTES_MAX)

  constructor(
    deps: { self: Entry; table: MemberTable; board: Board; news: Dissemination },
    init: { times: GossipTimes; mapHash: string },
  ) {
    this.mapHash = init.mapHash
    this.#self = deps.self
    this.#table = deps.table
    this.#board = deps.board
    this.#news = deps.news
    this.#times = init.times
  }

  compose(to: Entry, head: PacketHead, nowMs: number, options: ComposeOptions = {}): Buffer {
    this.#begin(to, head, options.accuse ?? false, options.bytesMax)
    const ownLoad = this.#board.news(this.#self.place.id, nowMs)
    if (ownLoad) this.#writer.load(ownLoad)
    this.#addNews(to)
    if (options.window) this.#addWindow(to, nowMs)
    const isRequest = to.boot === 0 || head.probe !== undefined
    return this.#writer.finish(isRequest && options.bytesMax === undefined ? REQUEST_BYTES_MIN : 0)
  }

  /** Undefined: the text does not fit. */
  composeNotice(to: Entry, text: string): Buffer | undefined {
    this.#begin(to, {}, false)
    return this.#writer.notice(text) ? this.#writer.finish() : undefined
  }

  /** Composes the claims about `entries`, in as many packets as needed. */
  composeClaims(to: Entry, entries: readonly Entry[]): Buffer[] {
    const packets: Buffer[] = []
    this.#begin(to, {}, true)
    for (const entry of entries) {
      if (entry === this.#self || entry === to) continue
      const claim = claimOf(entry)
      if (this.#writer.claim(claim)) continue
      packets.push(this.#writer.finish())
      this.#begin(to, {}, false)
      this.#writer.claim(claim)
    }
    packets.push(this.#writer.finish())
    return packets
  }

  #begin(to: Entry, head: PacketHead, accuse: boolean, bytesMax = PAYLOAD_BYTES_MAX): void {
    this.#writer.begin(head, bytesMax)
    this.#writer.claim(claimOf(this.#self))
    if (to.boot > 0 && (accuse || to.state !== 'alive')) this.#writer.claim(claimOf(to))
  }

  /** Adds urgent loads in full, then the freshest ones, as short rows where possible. */
  #addWindow(to: Entry, nowMs: number): void {
    // Also assumed of a member whose map is unknown. If its map differs, it ignores the rows.
    const sharesMap = to.mapHash === '' || to.mapHash === this.mapHash
    const selfId = this.#self.place.id
    const rows: LoadRow[] = []
    let remaining = WINDOW_ROWS_MAX
    let isFull = false
    this.#board.window(nowMs, (news) => {
      if (news.id === selfId) return true
      const row = sharesMap && news.urgency === 0 ? this.#toRow(news, nowMs) : undefined
      if (row) rows.push(row)
      else if (!isFull) isFull = !this.#writer.load(toLoadNews(news, nowMs))
      return --remaining > 0
    })
    if (sharesMap) this.rowsSent = this.#writer.rows(rows)
  }

  #toRow(row: BoardRow, nowMs: number): LoadRow | undefined {
    const { id, boot, seq, bornMs, load } = row
    const entry = this.#table.get(id)
    const capacity = entry?.boot === boot ? entry.meta.capacity : undefined
    if (!entry || !capacity || entry.index < 0) return undefined
    if (row.fractions?.capacity !== capacity) {
      row.fractions = { figures: figuresOf(load, capacity), capacity }
    }
    const { figures } = row.fractions
    return { index: entry.index, boot: rowBoot(boot), seq, ageMs: nowMs - bornMs, figures }
  }

  #addNews(to: Entry): void {
    if (this.#news.size === 0) return
    const limit = retransmitLimit(this.#times.retransmitMult, this.#table.size)
    this.#news.send(limit, (id) => {
      const entry = this.#table.get(id)
      // The claims about the sender and the receiver are already in the packet, if needed.
      const isIncluded = entry === undefined || entry === this.#self || entry === to
      return isIncluded || this.#writer.claim(claimOf(entry))
    })
  }
}
