/**
 * Aliases (`*name`), merge keys (`<<: *name`) and extension keys (`x-…`) share settings between the
 * entries of a file, as in files of Docker Compose. They are replaced here, so that everything else
 * reads a plain tree.
 */
import {
  type Document,
  isAlias,
  isMap,
  isNode,
  isPair,
  isScalar,
  isSeq,
  type Node,
  type Pair,
  Scalar,
  type YAMLMap,
} from 'yaml'
import type { Mistake } from './yaml-mistakes.ts'

/** Limit of the nodes that aliases add. Without it, a few lines could expand to fill the memory. */
const COPIES_MAX = 250_000

class AliasError extends Error {
  readonly mistake: Mistake

  constructor(node: unknown, words: string) {
    super(words)
    this.mistake = { offset: (isNode(node) && node.range?.[0]) || 0, words }
  }
}

/** Replaces aliases by copies and merge keys by what they name, and removes extension keys. Returns the first mistake. */
export function inlineAliases(doc: Document.Parsed): Mistake | undefined {
  try {
    const contents = new Inliner().inline(doc.contents) as typeof doc.contents
    if (isMap(contents)) {
      contents.items = contents.items.filter(({ key }) => !nameOf(key)?.startsWith('x-'))
    }
    doc.contents = contents
    return undefined
  } catch (error) {
    if (error instanceof AliasError) return error.mistake
    throw error
  }
}

class Inliner {
  readonly #anchors = new Map<string, Node>()
  /** The ancestors of the current node, to detect aliases that contain themselves. */
  readonly #open = new Set<Node>()
  #copies = 0

  inline(node: unknown): unknown {
    if (isAlias(node)) {
      const source = this.#anchors.get(node.source)
      if (source === undefined) {
        throw new AliasError(
          node,
          'there is no such anchor; put a text that begins with `*` in quotes',
        )
      }
      if (this.#open.has(source))
        throw new AliasError(
          node,
          'is an alias for something around it; a YAML alias cannot be used inside its own anchor',
        )
      return this.#copy(source)
    }
    if (!isNode(node)) return node
    if (node.anchor !== undefined) this.#anchors.set(node.anchor, node)
    this.#open.add(node)
    if (isSeq(node)) node.items = node.items.map((item) => this.inline(item))
    if (isMap(node)) {
      for (const pair of node.items) {
        pair.key = this.inline(pair.key)
        pair.value = this.inline(pair.value)
      }
      if (node.items.some(isMerge)) node.items = mergeKeys(node)
    }
    this.#open.delete(node)
    return node
  }

  #copy<T>(node: T): T {
    if (++this.#copies > COPIES_MAX)
      throw new AliasError(
        node,
        'its aliases expand to too much data; use fewer nested YAML aliases',
      )
    if (!isPair(node) && !isNode(node)) return node
    // `clone` would also copy the items of a map.
    const copy = Object.create(Object.getPrototypeOf(node), Object.getOwnPropertyDescriptors(node))
    if (isPair(node)) {
      copy.key = this.#copy(node.key)
      copy.value = this.#copy(node.value)
    } else if (isMap(node) || isSeq(node)) {
      copy.items = (node.items as unknown[]).map((item) => this.#copy(item))
    }
    return copy
  }
}

function nameOf(key: unknown): string | undefined {
  return isScalar(key) && typeof key.value === 'string' ? key.value : undefined
}

function isMerge({ key }: Pair): boolean {
  return isScalar(key) && key.value === '<<' && key.type === Scalar.PLAIN
}

/** Merges the maps of `<<`. Keys of the map itself take precedence, then those of the first map listed. */
function mergeKeys({ items }: YAMLMap): Pair[] {
  const names = new Set(items.map(({ key }) => nameOf(key)))
  return items.flatMap((pair) => {
    if (!isMerge(pair)) return [pair]
    const sources = isSeq(pair.value) ? pair.value.items : [pair.value]
    return sources.flatMap((source) => {
      if (!isMap(source)) {
        throw new AliasError(
          pair.key,
          'needs the alias of a map, such as `<<: *name`, or a list of them',
        )
      }
      const added = source.items.filter(({ key }) => !names.has(nameOf(key)))
      for (const { key } of added) names.add(nameOf(key))
      return added
    })
  })
}
