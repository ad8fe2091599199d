import type { Column } from './text.ts'

/** Text that is HTML. The tag `html` escapes all other text: some of it, such as keys of workers, comes from clients. */
export class Html {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

type Part = string | number | Html | readonly Html[] | undefined

/** Template tag for HTML; `undefined` renders as nothing. */
export function html(strings: TemplateStringsArray, ...parts: readonly Part[]): Html {
  let text = strings[0]!
  for (let i = 0; i < parts.length; i++) text += textOf(parts[i]) + strings[i + 1]!
  return new Html(text)
}

function textOf(part: Part): string {
  if (part === undefined) return ''
  if (part instanceof Html) return part.text
  if (typeof part === 'object') return part.reduce((all, { text }) => all + text, '')
  const text = String(part)
  // The test is much cheaper, and a page has thousands of texts.
  return /[&<>"']/.test(text)
    ? text.replace(/[&<>"']/g, (letter) => `&#${letter.charCodeAt(0)};`)
    : text
}

/** A message, with what it has in backticks as code. */
export function prose(text: string): Html {
  return html`${text.split(/`([^`]+)`/).map((part, i) => (i % 2 === 0 ? html`${part}` : html`<code>${part}</code>`))}`
}

/** A section of the page. Undefined without content. */
export function card(title: string, content: Html | undefined, remark = ''): Html | undefined {
  const id = title.toLowerCase().replaceAll(' ', '-')
  return (
    content &&
    html`<section class="card" id="${id}"><h2>${title} <small>${remark}</small></h2>${content}</section>\n`
  )
}

interface StyledCell {
  readonly style: 'right' | 'long'
  readonly content: string | Html
}

export function right(content: string | Html): StyledCell {
  return { style: 'right', content }
}

/** A cell that may take several lines, so that the other columns stay in view. */
export function long(content: string | Html): StyledCell {
  return { style: 'long', content }
}

interface Row {
  readonly cells: readonly (string | StyledCell)[]
  readonly isWrong?: boolean
  /** Lets a refresh move the row instead of rewriting it. */
  readonly id?: string
}

/** Undefined without rows. On narrow screens, cells are stacked, and each shows its name. */
export function table(
  titles: readonly (string | Html)[],
  rows: readonly Row[],
  names = titles,
): Html | undefined {
  if (rows.length === 0) return undefined
  const styleOf = (cell: Row['cells'][number] | undefined) =>
    typeof cell === 'object' ? cell.style : ''
  const heads = titles.map(
    (title, i) => html`<th class="${styleOf(rows.at(-1)!.cells[i])}">${title}`,
  )
  const lines = rows.map(({ cells, isWrong, id }) => {
    const all = cells.map((cell, i) => {
      const content = typeof cell === 'object' ? cell.content : cell
      return html`<td class="${styleOf(cell)}${content === '-' ? ' none' : ''}" data-title="${names[i]}">${content}`
    })
    return html`<tr${id && html` id="${id}"`}${isWrong ? html` class="hot"` : ''}>${all}</tr>\n`
  })
  return html`<div class="scroll"><table><tr>${heads}</tr>\n${lines}</table></div>`
}

/** The table that a command prints with these columns. Its last column is for notes. */
export function columnTable<T>(
  columns: readonly Column<T>[],
  rows: readonly T[],
  isWrong: (row: T) => boolean = () => false,
): Html | undefined {
  const cellsOf = (row: T, index: number): Row['cells'] =>
    columns.map((column, i) => {
      const text = String(column.cell(row, index))
      if (column.right) return right(text)
      return column.widthMax !== undefined || i === columns.length - 1 ? long(text) : text
    })
  return table(
    columns.map(({ title }) => title.replace(/\b(?!CPU|UTC)[A-Z]+/g, (word) => word.toLowerCase())),
    rows.map((row, index) => ({ cells: cellsOf(row, index), isWrong: isWrong(row) })),
  )
}
