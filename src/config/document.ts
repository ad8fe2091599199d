import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { dirname } from 'node:path'
import {
  type Document,
  isAlias,
  isMap,
  isPair,
  isScalar,
  isSeq,
  LineCounter,
  type Node,
  parseDocument,
  type Scalar,
  visit,
} from 'yaml'
import { fingerprintOf } from '../base/fingerprint.ts'
import { decodeText, GARBLED_MESSAGE, isGarbled } from '../base/text.ts'
import { DATA_FOLDER, GENERATED_MAP, isProjectFile } from './project.ts'
import { loadPlatform } from './project-platform.ts'
import {
  bareVariable,
  type Environment,
  interpolate,
  maskVariables,
  unmask,
  variablesIn,
  verbatim,
} from './text/interpolate.ts'
import { namesIn } from './text/key-parts.ts'
import { formatPath, type KeyPath, type Position, type Problems } from './text/problems.ts'
import { onlySettings } from './text/top-keys.ts'
import { readQuantity, type Unit } from './text/units.ts'
import { inlineAliases } from './text/yaml-aliases.ts'
import { lineMistake, oddities, parseMistakes } from './text/yaml-mistakes.ts'

/** The keys that lead to a command line or its variables. A shell replaces the variables of a line by itself. */
const OF_PROGRAM =
  /^(?:(?:routes|(?:backends|commands|schedules) \S+) (?:command|env \S+)|commands \S+|push (?:build|before|check))$/
/** Only the node that starts a copy knows its port. */
const PORT = /(?<!\$)\$(?:PORT\b|\{PORT(?::-[^}]*)?\})/g

/** Changes the settings before their variables are replaced. What stays keeps its position in the file. */
type Edit = (doc: Document) => void

/** A YAML file: its data with environment variables replaced, and the position of each value. */
export class ConfigDocument {
  readonly file: string
  readonly problems: Problems
  readonly #doc: Document.Parsed
  readonly #lines = new LineCounter()
  readonly #text: string
  readonly #conversions: string[] = []
  /** The scalars with variables, and their text with the values exactly as the environment has them. */
  readonly #interpolated = new Map<Scalar, string>()
  /** By top-level setting: the variables that it uses, with their values. */
  readonly #variables = new Map<string, Map<string, string>>()
  #data: unknown
  /** Of the settings as they are written: without comments, the values of variables, and the cluster key. */
  fingerprint = 0
  /** Where relative paths of private keys and their certificates begin. */
  keysFolder: string
  /** The file is of a release that a cluster has accepted, so it loads although a rule has become stricter since. */
  isStored = false
  /** What a stored release would be refused for as a new file. */
  readonly upgradeNotes: string[] = []

  private constructor(file: string, text: string, problems: Problems) {
    this.file = file
    this.keysFolder = dirname(file)
    this.problems = problems
    this.#text = text
    const options = { lineCounter: this.#lines, prettyErrors: false }
    this.#doc = parseDocument(maskVariables(text), options)
  }

  /**
   * Returns undefined if the file cannot be read or is not valid YAML, and adds the reason to
   * `problems`. `only`: the settings to read, if the others are not needed.
   */
  static async read(
    file: string,
    env: Environment | undefined,
    problems: Problems,
    only?: readonly string[],
    edit?: Edit,
  ): Promise<ConfigDocument | undefined> {
    let text: string
    try {
      text = await textOf(file)
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException
      problems.addAt(file, undefined, code === 'ENOENT' ? 'there is no such file' : message)
      return undefined
    }
    const part = only && onlySettings(text, only)
    return ConfigDocument.parse(file, part ?? text, env, problems, edit)
  }

  /**
   * Returns undefined if the text is not valid YAML, and adds the reason to `problems`. The reason
   * never quotes the text. If `env` is undefined, `${VAR}` is kept as written.
   */
  static parse(
    file: string,
    text: string,
    env: Environment | undefined,
    problems: Problems,
    edit?: Edit,
  ): ConfigDocument | undefined {
    const document = new ConfigDocument(file, text, problems)
    const before = problems.count
    document.#checkSyntax()
    document.fingerprint = fingerprintOf(writtenSettings(document.#doc))
    // What a variable means depends on the setting in which its alias stands.
    if (problems.count === before) document.#inlineAliases()
    if (problems.count === before) edit?.(document.#doc)
    if (problems.count === before) document.#interpolate(env)
    return problems.count === before ? document : undefined
  }

  get data(): unknown {
    this.#data ??= this.#doc.toJS()
    return this.#data
  }

  /** The value of a setting at the top level. */
  setting(name: string): unknown {
    return (Object(this.data) as Readonly<Record<string, unknown>>)[name]
  }

  /** Like `setting`, but variables keep the marks and line ends that Windows has left in them. */
  verbatim(name: string): unknown {
    const at = (path: KeyPath, value: unknown): unknown => {
      return this.#interpolated.get(this.#nodeAt(path) as Scalar) ?? value
    }
    const value = this.setting(name)
    return Array.isArray(value) ? value.map((each, i) => at([name, i], each)) : at([name], value)
  }

  /** The variables that a setting at the top level uses, with their values. */
  variablesOf(name: string): ReadonlyMap<string, string> {
    return this.#variables.get(name) ?? new Map()
  }

  /** The entries of the list `name` with their paths, or none if it is not a list. */
  list(name: string): [KeyPath, unknown][] {
    const list = this.setting(name)
    return Array.isArray(list) ? list.map((value, index) => [[name, index], value]) : []
  }

  /** The same for a section whose keys are names. */
  section(name: string): [readonly [section: string, name: string], unknown][] {
    const section = this.setting(name)
    if (typeof section !== 'object' || section === null || Array.isArray(section)) return []
    return Object.entries(section).map(([key, value]) => [[name, key], value])
  }

  /** Takes a setting out of `data`. The fingerprint stays that of the file. */
  remove(path: KeyPath): void {
    this.#doc.deleteIn(path)
    this.#data = undefined
  }

  /** Adds a problem with the value at `path`, or with its key. */
  add(path: KeyPath, words: string, part?: 'key'): void {
    this.problems.addAt(this.file, this.locate(path, part), words, path)
  }

  /**
   * Like `add`, for a rule that an earlier version did not have. Nobody can edit a stored release, so it gets a warning
   * and loads. The caller has to give it the safe behaviour where there is one.
   */
  addUnlessStored(path: KeyPath, words: string, part?: 'key'): void {
    if (this.isStored) this.upgradeNotes.push(`${formatPath(path)}: ${words}`)
    else this.add(path, words, part)
  }

  /** The position of the value at `path`, or of its parent if it is absent. */
  locate(path: KeyPath, part: 'key' | 'value' = 'value'): Position {
    let node = this.#doc.contents as Node | null
    let offset = node?.range?.[0] ?? 0
    for (const [depth, step] of path.entries()) {
      const next = this.#step(node, step)
      if (next === undefined) break
      const wanted = part === 'key' && depth === path.length - 1 ? next.key : next.value
      offset = (wanted ?? next.key)?.range?.[0] ?? offset
      node = next.value ?? null
    }
    return this.#position(offset)
  }

  /**
   * Converts the scalar at `path` to the expected type if possible: a value from the environment to
   * a number or boolean, or a number or boolean from the file to the text as written. Returns true
   * if the value changed.
   */
  coerce(path: KeyPath, type: 'number' | 'boolean' | 'string'): boolean {
    const node = this.#nodeAt(path)
    if (!isScalar(node)) return false
    if (type === 'string') {
      if (typeof node.value !== 'number' && typeof node.value !== 'boolean') return false
      const written = node.range ? this.#text.slice(node.range[0], node.range[1]) : '${'
      if (written.includes('${')) return false
      this.#set(node, written)
      return true
    }
    if (!this.#interpolated.delete(node)) return false
    const text = String(node.value).trim()
    if (type === 'boolean' && /^(?:true|false)$/.test(text)) this.#set(node, text === 'true')
    else if (type === 'number' && text !== '' && Number.isFinite(Number(text))) {
      this.#set(node, Number(text))
    } else return false
    return true
  }

  /** Converts the text at `path` to a number in `unit`. Returns false if it is not a valid quantity. */
  coerceQuantity(path: KeyPath, unit: Unit): boolean {
    const node = this.#nodeAt(path)
    if (!isScalar(node) || typeof node.value !== 'string') return false
    const value = readQuantity(node.value, unit)
    if (value === undefined) return false
    if (!/^\d*$/.test(node.value)) {
      this.#conversions.push(`${formatPath(path)}: ${node.value} is ${value}`)
    }
    this.#set(node, value)
    return true
  }

  #set(scalar: Scalar, value: unknown): void {
    scalar.value = value
    this.#data = undefined
  }

  /** Records each text that the schema normalized: `data` is the input, `read` the result. */
  recordConversions(data: unknown, read: unknown, path: KeyPath = []): void {
    if (typeof data === 'string' && typeof read === 'string' && data !== read) {
      this.#conversions.push(`${formatPath(path)}: ${data} is ${read}`)
    }
    if (typeof data !== 'object' || data === null) return
    for (const [key, value] of Object.entries(data)) {
      const step = Array.isArray(data) ? Number(key) : key
      this.recordConversions(value, Object(read)[key], [...path, step])
    }
  }

  /** One line for each value that was converted while reading. */
  get conversions(): readonly string[] {
    return this.#conversions
  }

  /** Returns the YAML mistake on the line of `path`, if it is a common one. */
  mistakeAt(path: KeyPath): string | undefined {
    return lineMistake(this.#lineOf(path))
  }

  hasCommentAt(path: KeyPath): boolean {
    return /\s#/.test(this.#lineOf(path))
  }

  #lineOf(path: KeyPath): string {
    const start = this.#lines.lineStarts[this.locate(path).line - 1] ?? 0
    const end = this.#text.indexOf('\n', start)
    return this.#text.slice(start, end < 0 ? undefined : end)
  }

  #checkSyntax(): void {
    const zero = this.#text.indexOf('\0')
    if (zero >= 0) {
      this.#addAt(zero, GARBLED_MESSAGE)
      return
    }
    const masked = maskVariables(this.#text)
    const mistakes = parseMistakes(this.#doc, masked)
    for (const { offset, words } of mistakes.length > 0 ? mistakes : oddities(this.#doc, masked)) {
      this.#addAt(offset, words)
    }
  }

  #inlineAliases(): void {
    const mistake = inlineAliases(this.#doc)
    if (mistake) this.#addAt(mistake.offset, mistake.words)
  }

  #interpolate(env: Environment | undefined): void {
    visit(this.#doc, {
      Scalar: (_key, scalar, ancestors) => {
        if (typeof scalar.value !== 'string') return
        let written = unmask(scalar.value)
        scalar.value = written
        const offset = scalar.range?.[0] ?? 0
        // The escape `\0` is meant.
        if (isGarbled(written.replaceAll('\0', ''))) this.#addAt(offset, GARBLED_MESSAGE)
        const keys = ancestors.flatMap((each) => (isPair(each) ? String(each.key) : []))
        const isOfProgram = OF_PROGRAM.test(keys.join(' '))
        const isForShell = isOfProgram && !keys.includes('env') && isPair(ancestors.at(-1))
        // The check gets the variables of the computer that pushes.
        if (env === undefined || isForShell || keys.join(' ') === 'push check') return
        if (isOfProgram) written = written.replace(PORT, () => '$${PORT}')
        const bare = isResponseBody(ancestors) ? undefined : bareVariable(written, env)
        if (bare !== undefined) {
          this.#addAt(offset, `has \`$${bare}\`, which is not replaced; write \`\${${bare}}\``)
        }
        if (!written.includes('${')) return
        const { text, problems } = interpolate(written, env)
        const hint = problems.length > 0 ? segmentHint(written, ancestors) : ''
        for (const words of problems) this.#addAt(offset, words + hint)
        scalar.value = text
        this.#interpolated.set(scalar, verbatim(written, env))
        const used = this.#variables.get(keys[0]!) ?? new Map<string, string>()
        for (const name of variablesIn(written)) used.set(name, env[name] ?? '')
        this.#variables.set(keys[0]!, used)
      },
    })
  }

  #nodeAt(path: KeyPath): Node | null {
    let node = this.#doc.contents as Node | null
    for (const step of path) node = this.#step(node, step)?.value ?? null
    return node
  }

  #step(node: Node | null, step: string | number): { key?: Node; value?: Node } | undefined {
    if (isMap(node)) {
      const pair = node.items.find((item) => isScalar(item.key) && item.key.value === step)
      if (pair === undefined) return undefined
      return { key: pair.key as Node, ...(pair.value ? { value: pair.value as Node } : {}) }
    }
    if (isSeq(node) && typeof step === 'number') {
      const item = node.items[step] as Node | undefined
      return item === undefined ? undefined : { value: item }
    }
    return undefined
  }

  #addAt(offset: number, words: string): void {
    this.problems.addAt(this.file, this.#position(offset), words)
  }

  #position(offset: number): Position {
    const { line, col } = this.#lines.linePos(offset)
    return { line: Math.max(line, 1), column: Math.max(col, 1) }
  }
}

/** Each text and number in the settings, with its path. */
export function* textsIn(value: unknown, path: KeyPath = []): Generator<[KeyPath, string]> {
  if (typeof value === 'string' || typeof value === 'number') yield [path, String(value)]
  if (typeof value !== 'object' || value === null) return
  for (const [key, each] of Object.entries(value)) {
    yield* textsIn(each, [...path, Array.isArray(value) ? Number(key) : key])
  }
}

/** Each key and value with its depth. Members have different cluster keys while those are rotated. */
function writtenSettings(doc: Document.Parsed): string[] {
  const parts: string[] = []
  visit(doc, (role, node, { length: depth }) => {
    if (isPair(node) && depth === 2 && String(node.key) === 'key') return visit.SKIP
    const text = isScalar(node) ? String(node.value) : isAlias(node) ? `*${node.source}` : ''
    parts.push(`${depth} ${typeof role === 'string' ? role : ''} ${text}`)
    return undefined
  })
  return parts
}

/** A project file stands for a generated configuration, whose map is generated until `aries dev` writes one. */
async function textOf(file: string): Promise<string> {
  if (isProjectFile(file)) return (await loadPlatform()).defaultConfig(file)
  if (file.endsWith(`/${DATA_FOLDER}/cluster.yaml`) && !existsSync(file)) return GENERATED_MAP
  return decodeText(await readFile(file))
}

/** Whether the value is the body of a response, which may contain any characters. */
function isResponseBody(ancestors: readonly unknown[]): boolean {
  const pair = ancestors.at(-1)
  return isPair(pair) && isScalar(pair.key) && pair.key.value === 'body'
}

/** A hint for `${id}` where the path has `:id`. */
function segmentHint(text: string, ancestors: readonly unknown[]): string {
  for (const node of ancestors) {
    const path = isMap(node) ? node.get('path') : undefined
    const names = typeof path === 'string' ? [...namesIn(path)] : []
    const meant = names.find((name) => text.includes(`\${${name.slice(1)}}`))
    if (meant) return `; write \`${meant}\` for the segment of the path`
  }
  return ''
}
