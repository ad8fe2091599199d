import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ReadStream, WriteStream } from 'node:tty'
import { AriesError, toAriesError } from '../../base/errors.ts'
import { WORKER_ORDERS, type WorkerOrder } from '../../wire/rpc.ts'
import { type AdminClient, gathering } from '../admin/client.ts'
import type { ReadOptions } from '../terminal/options.ts'
import { EXIT, print, printJson } from '../terminal/output.ts'
import { afterKey, keysOf } from './keys.ts'
import { picture, plainText, type ScreenSize, workersShown } from './picture.ts'
import {
  FIRST_VIEW,
  NODE_ORDERS,
  type NodeOrder,
  type Snapshot,
  type TopTable,
  type TopView,
} from './view.ts'

/** Switches to the alternate screen without cursor and line wrap, and back. */
const ENTER = '\u001b[?1049h\u001b[?25l\u001b[?7l\u001b[2J'
const LEAVE = '\u001b[?7h\u001b[?25h\u001b[?1049l'
const SIZE: ScreenSize = { columns: 80, rows: 24 }

/** Full-screen access to the terminal. The terminal is restored however the process ends. */
class Screen {
  readonly #input: ReadStream
  readonly #output: WriteStream
  #drawn = ''
  #open = false

  constructor(deps: { input: ReadStream; output: WriteStream }) {
    this.#input = deps.input
    this.#output = deps.output
  }

  get size(): ScreenSize {
    const { columns, rows } = this.#output
    return { columns: columns || SIZE.columns, rows: rows || SIZE.rows }
  }

  open(onKeys: (text: string) => void, onResize: () => void): void {
    this.#open = true
    process.once('exit', this.#close)
    this.#input.setRawMode(true)
    this.#input.setEncoding('utf8')
    this.#input.on('data', onKeys)
    this.#input.resume()
    this.#output.on('resize', () => {
      this.#drawn = ''
      onResize()
    })
    this.#output.write(ENTER)
  }

  /** Redraws the screen. Skips frames while the terminal is too slow to take them. */
  draw(lines: readonly string[]): void {
    const text = lines.map((line) => `${line}\u001b[K`).join('\r\n')
    if (!this.#open || text === this.#drawn || this.#output.writableNeedDrain) return
    this.#drawn = text
    this.#output.write(`\u001b[H${text}\u001b[J`)
  }

  close(): void {
    process.off('exit', this.#close)
    this.#close()
    this.#input.pause()
  }

  /** Synchronous, because it also runs in the `exit` event. */
  readonly #close = (): void => {
    if (!this.#open) return
    this.#open = false
    try {
      this.#input.setRawMode(false)
      writeSync(process.stdout.fd, LEAVE)
    } catch {
      // The terminal is gone.
    }
  }
}

const INTERVAL_MS = 1_000
const ONCE_WORKERS = 20
const SIGNALS = ['SIGINT', 'SIGTERM', 'SIGHUP'] as const

export interface TopOptions extends ReadOptions {
  readonly once?: boolean
  readonly view: TopTable
  readonly sort?: string
  readonly filter?: string
}

/** `aries top`: resolves with the exit code. */
export function top(options: TopOptions): Promise<number> {
  const view = viewOf(options)
  return gathering(options, async (client) => {
    if (!options.once && !options.json) return live(client, view)
    const snapshot = await ask(client, view, ONCE_WORKERS)
    if (options.json) printJson(snapshot)
    else print(plainText(snapshot, view))
    return EXIT.ok
  })
}

function viewOf({ view: table, sort, filter = '' }: TopOptions): TopView {
  const orders: readonly string[] = table === 'nodes' ? NODE_ORDERS : WORKER_ORDERS
  if (sort !== undefined && !orders.includes(sort)) {
    throw new AriesError(
      'ARIES_E_USAGE',
      `--sort ${sort} is not valid: ${table} are sorted by ${orders.join(', ')}`,
    )
  }
  const view = { ...FIRST_VIEW, table, filter }
  if (sort === undefined) return view
  return table === 'nodes'
    ? { ...view, nodeOrder: sort as NodeOrder }
    : { ...view, workerOrder: sort as WorkerOrder }
}

async function ask(client: AdminClient, view: TopView, workers: number): Promise<Snapshot> {
  const query = { limit: workers, order: view.workerOrder, contains: view.filter || undefined }
  client.missing.clear()
  const [cluster, statuses, found] = await Promise.all([
    client.call('cluster'),
    client.call('status'),
    client.call('workers', query),
  ])
  return {
    cluster,
    statuses,
    workers: found,
    ...(client.missing.size > 0 && { missing: [...client.missing] }),
  }
}

async function live(client: AdminClient, first: TopView): Promise<number> {
  const { stdin: input, stdout: output } = process
  if (!input.isTTY || !output.isTTY) {
    throw new AriesError(
      'ARIES_E_USAGE',
      'the live view needs a terminal; use --once to print it once, or --json',
    )
  }
  const screen = new Screen({ input, output })
  const colours = output.hasColors() && !process.env['NO_COLOR']
  let view = first
  let snapshot: Snapshot | undefined
  let trouble: string | undefined
  let awake = new AbortController()
  const ended = Promise.withResolvers<void>()
  const draw = (): void => {
    screen.draw(picture(snapshot, view, { size: screen.size, trouble, colours }))
  }
  const onKeys = (text: string): void => {
    const before = view
    for (const key of keysOf(text)) view = afterKey(view, key)
    draw()
    if (view.ended) ended.resolve()
    // Fetch new data at once when the view changes.
    if (view !== before) awake.abort()
  }
  const stop = (): void => {
    view = { ...view, ended: true }
    ended.resolve()
    awake.abort()
  }
  for (const signal of SIGNALS) process.on(signal, stop)
  screen.open(onKeys, draw)
  try {
    for (draw(); !view.ended; draw()) {
      awake = new AbortController()
      if (!view.paused) {
        try {
          const asking = ask(client, view, workersShown(screen.size))
          snapshot = (await Promise.race([asking, ended.promise])) ?? snapshot
          trouble = undefined
        } catch (error) {
          trouble = toAriesError(error).message
        }
        draw()
      }
      await sleep(INTERVAL_MS, undefined, { signal: awake.signal }).catch(() => {})
    }
    return EXIT.ok
  } finally {
    screen.close()
    for (const signal of SIGNALS) process.off(signal, stop)
  }
}
