import { relative } from 'node:path'
import { AriesError } from '../../base/errors.ts'

/** Keys and indices from the root of a file to a value in it. */
export type KeyPath = readonly (string | number)[]

/** A position in a file. Line and column start at 1. */
export interface Position {
  readonly line: number
  readonly column: number
}

interface Problem {
  readonly file: string
  readonly position: Position | undefined
  readonly path: KeyPath
  readonly words: string
}

/** `routes[2].path` */
export function formatPath(path: KeyPath): string {
  let text = ''
  for (const step of path) {
    if (typeof step === 'number') text += `[${step}]`
    else text += text === '' ? step : `.${step}`
  }
  return text
}

/** Formats a file name: relative if the file is below the current directory, otherwise absolute. */
export function formatFile(file: string): string {
  const short = relative(process.cwd(), file)
  return short === '' || short.startsWith('..') ? file : short
}

/** Collects all problems, so that one run reports all of them. */
export class Problems {
  readonly #list: Problem[] = []
  readonly #first: string

  /** `first` is the file whose problems are listed first. */
  constructor(first: string) {
    this.#first = first
  }

  get count(): number {
    return this.#list.length
  }

  addAt(file: string, position: Position | undefined, words: string, path: KeyPath = []): void {
    this.#list.push({ file, position, path, words })
  }

  /** One line for each problem, sorted by file and position. */
  get lines(): string[] {
    // The paths of a list, and the users of a backend, may report the same problem.
    return [...new Set(this.#inOrder().map(formatProblem))]
  }

  /** Returns one `ARIES_E_CONFIG` with all problems. */
  toError(): AriesError {
    const { lines } = this
    const message =
      lines.length === 1
        ? lines[0]!
        : `${lines.length} problems\n${lines.map((line) => `  ${line}`).join('\n')}`
    return new AriesError('ARIES_E_CONFIG', message)
  }

  #inOrder(): Problem[] {
    const files = [...new Set([this.#first, ...this.#list.map((problem) => problem.file)])]
    return this.#list.toSorted(
      (a, b) =>
        files.indexOf(a.file) - files.indexOf(b.file) ||
        (a.position?.line ?? 0) - (b.position?.line ?? 0) ||
        (a.position?.column ?? 0) - (b.position?.column ?? 0),
    )
  }
}

function formatProblem(problem: Problem): string {
  const { position, path } = problem
  const at = position === undefined ? '' : `:${position.line}:${position.column}`
  const key = path.length === 0 ? '' : `${formatPath(path)}: `
  return `${formatFile(problem.file)}${at}: ${key}${problem.words}`
}
