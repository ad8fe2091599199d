/** Repeats of a line are counted for this long, and then reported together. */
const WINDOW_MS = 3_000
/** More different lines than this are printed each time. */
const LINES_MAX = 100

/** Prints the warnings of members. A line that comes again and again is printed once, and then how often it came. */
export class Repeats {
  readonly #print: (line: string) => void
  /** How often each line has come since it was printed, and from which members. */
  readonly #unprinted = new Map<string, { count: number; members: Set<string> }>()

  constructor(print: (line: string) => void) {
    this.#print = print
  }

  add(member: string, line: string): void {
    const repeats = this.#unprinted.get(line)
    if (repeats !== undefined) {
      repeats.count += 1
      repeats.members.add(member)
      return
    }
    this.#print(`${member}  ${line}`)
    if (this.#unprinted.size < LINES_MAX) this.#count(line)
  }

  #count(line: string): void {
    const repeats = { count: 0, members: new Set<string>() }
    this.#unprinted.set(line, repeats)
    setTimeout(() => {
      this.#unprinted.delete(line)
      const { count, members } = repeats
      if (count === 0) return
      const times = count === 1 ? 'once more' : `${count} more times`
      this.#print(`${[...members].join(' ')}  ${line} (${times})`)
      this.#count(line)
    }, WINDOW_MS).unref()
  }
}
