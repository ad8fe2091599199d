/** Small changes of a YAML file that leave all its other characters alone. The printer of `yaml` would format the whole file anew. */
import { isCollection, isNode, isPair, isSeq, type Node, parseDocument } from 'yaml'
import { AriesError } from '../base/errors.ts'
import { maskVariables } from '../config/text/interpolate.ts'

type Path = readonly (string | number)[]

export class YamlText {
  text: string
  readonly #file: string

  constructor(file: string, text: string) {
    this.#file = file
    this.text = text
  }

  /** Adds a value to a list, or `key: value` to a mapping. A list at the top level may be absent. */
  add(path: Path, entry: string, where: 'first' | 'last' = 'last'): void {
    const node = this.#nodeAt(path)
    if (node === undefined && path.length === 1) {
      const isFlow = (this.#nodeAt([]) as { flow?: boolean } | undefined)?.flow
      this.add([], isFlow ? `${path[0]}: [${entry}]` : `${path[0]}:\n  - ${entry}`)
      return
    }
    if (!isCollection(node)) throw this.#refusal(path, entry)
    const [start, end] = node.range!
    if (node.flow) {
      const last = node.items.at(-1)
      const at = ((isPair(last) ? last.value : last) as Node | undefined)?.range?.[1]
      if (at === undefined) this.#splice(start + 1, start + 1, entry)
      else if (where === 'last') this.#splice(at, at, `, ${entry}`)
      else this.#splice(start + 1, start + 1, `${entry}, `)
    } else {
      const lineStart = this.text.lastIndexOf('\n', start) + 1
      // Comments above the first item are about that item.
      const above = /(?<=\n)(?:[ \t]*#.*\r?\n)*$/.exec(this.text.slice(0, lineStart))
      const at = where === 'first' ? above!.index : this.#lineEnd(end)
      const line = `${' '.repeat(start - lineStart)}${isSeq(node) ? '- ' : ''}${entry}\n`
      this.#splice(at, at, this.text[at - 1] === '\n' ? line : `\n${line}`)
    }
    if (parseDocument(maskVariables(this.text)).errors.length > 0) throw this.#refusal(path, entry)
  }

  replace(path: Path, value: string): void {
    const node = this.#nodeAt(path)
    if (node === undefined) throw this.#refusal(path, value)
    this.#splice(node.range![0], node.range![1], value)
  }

  /** Removes all items of a list but the first. */
  keepFirst(path: Path): void {
    const node = this.#nodeAt(path)
    if (!isSeq<Node>(node)) throw this.#refusal(path, 'a single item')
    const ends = [node.items[0]!, node.items.at(-1)!].map(({ range }) => range![1])
    const [from, to] = node.flow ? ends : ends.map((end) => this.#lineEnd(end))
    this.#splice(from!, to!, '')
  }

  /** Removes an item of a list that has others. */
  remove(path: Path, index: number): void {
    const node = this.#nodeAt(path)
    if (!isSeq<Node>(node)) throw this.#refusal(path, 'the list without that machine')
    const [before, own, after] = [-1, 0, 1].map((step) => node.items[index + step]?.range)
    if (!node.flow) {
      const dash = this.text.lastIndexOf('-', own![0] - 1)
      this.#splice(this.text.lastIndexOf('\n', dash) + 1, this.#lineEnd(own![1]), '')
    } else if (after) this.#splice(own![0], after[0], '')
    else this.#splice(before![1], own![1], '')
  }

  #nodeAt(path: Path): Node | undefined {
    const node = parseDocument(maskVariables(this.text)).getIn(path, true)
    return isNode(node) ? node : undefined
  }

  #lineEnd(at: number): number {
    return this.text.indexOf('\n', at - 1) + 1 || this.text.length
  }

  #splice(from: number, to: number, text: string): void {
    const lines = this.text.includes('\r\n') ? text.replaceAll('\n', '\r\n') : text
    this.text = this.text.slice(0, from) + lines + this.text.slice(to)
  }

  #refusal(path: Path, entry: string): AriesError {
    const place = path.length === 0 ? this.#file : `\`${path.join('.')}\` in ${this.#file}`
    const words = `nothing was changed, because set-up cannot edit ${place}; write \`${entry}\` there yourself`
    return new AriesError('ARIES_E_SETUP_REFUSED', words)
  }
}
