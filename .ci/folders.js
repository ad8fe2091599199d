// Part of `npm run lint`. Each folder of `src/` imports only those that stand before it in docs/ARCHITECTURE.md.
// Inside them, folders and files import each other in one direction. Lazy imports count, too.
// A folder that the page calls closed has one import from outside, a lazy one.
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, join, relative, sep } from 'node:path'

const ROOT = join(import.meta.dirname, '..')
const SRC = join(ROOT, 'src')
const IMPORT =
  /^(?:import|export)\s[^'"`;]*?from\s+'(\.[^']+)'|^import\s+'(\.[^']+)'|import\(\s*'(\.[^']+)'\s*\)/gm

/** @returns {{ file: string, target: string, isLazy: boolean }[]} The imports within `src/`. */
function allImports() {
  const imports = []
  for (const entry of readdirSync(SRC, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile() || !/\.[jt]s$/.test(entry.name)) continue
    const file = join(entry.parentPath, entry.name)
    for (const [, from, plain, lazy] of readFileSync(file, 'utf8').matchAll(IMPORT)) {
      const target = relative(SRC, join(entry.parentPath, from ?? plain ?? lazy))
      if (target.startsWith('..')) continue
      imports.push({ file: relative(SRC, file), target, isLazy: lazy !== undefined })
    }
  }
  return imports
}

/**
 * The groups whose members reach each other (Tarjan's algorithm).
 * @param {Map<string, Set<string>>} graph
 * @returns {string[][]}
 */
function cyclesOf(graph) {
  const cycles = []
  const numbers = new Map()
  const stack = []
  const visit = (node) => {
    const number = numbers.size
    numbers.set(node, number)
    stack.push(node)
    let lowest = number
    for (const next of graph.get(node) ?? []) {
      if (!numbers.has(next)) lowest = Math.min(lowest, visit(next))
      else if (stack.includes(next)) lowest = Math.min(lowest, numbers.get(next))
    }
    if (lowest === number) {
      const group = stack.splice(stack.indexOf(node))
      if (group.length > 1) cycles.push(group)
    }
    return lowest
  }
  for (const node of graph.keys()) if (!numbers.has(node)) visit(node)
  return cycles
}

/**
 * The shortest way from a folder back to itself, as imports of files.
 * @param {string} start
 */
function wayBack(start) {
  const ways = new Map([[start, []]])
  for (const [folder, way] of ways) {
    for (const [file, targets] of files) {
      if (dirname(file) !== folder) continue
      for (const target of targets) {
        const next = [...way, `  src/${file} imports src/${target}`]
        if (dirname(target) === start && folder !== start) return next
        if (!ways.has(dirname(target))) ways.set(dirname(target), next)
      }
    }
  }
  return []
}

const imports = allImports()
const faults = []

const page = readFileSync(join(ROOT, 'docs/ARCHITECTURE.md'), 'utf8')
const [map] = /^\| folder \|.*?\n\n/ms.exec(page)
const order = Array.from(map.matchAll(/^\| `(\w+)\/` /gm), ([, name]) => name)
const closed = Array.from(map.matchAll(/^\| `(\w+)\/` \| closed:/gm), ([, name]) => name)
const topOf = (file) => file.split(sep)[0]
const enters = ({ file, target }, folder) => topOf(target) === folder && topOf(file) !== folder

for (const folder of closed) {
  const entries = imports.filter((each) => enters(each, folder))
  if (entries.length === 1 && entries[0].isLazy) continue
  faults.push(`src/${folder}/ is closed, so it needs exactly one import from outside, a lazy one`)
  faults.push(...entries.map(({ file, target }) => `  src/${file} imports src/${target}`))
}

/** @type {Map<string, Set<string>>} The files that each file imports. */
const files = new Map()
for (const each of imports) {
  files.set(each.file, (files.get(each.file) ?? new Set()).add(each.target))
}
for (const [file, targets] of files) {
  for (const target of targets) {
    if (order.indexOf(topOf(target)) <= order.indexOf(topOf(file))) continue
    faults.push(`src/${file} imports src/${target}, whose folder stands after its own`)
  }
}

const folders = new Map()
for (const [file, targets] of files) {
  const folder = dirname(file)
  if (!folders.has(folder)) folders.set(folder, new Set())
  for (const target of targets)
    if (dirname(target) !== folder) folders.get(folder).add(dirname(target))
}
for (const cycle of cyclesOf(folders)) {
  faults.push(`these folders import each other: ${cycle.toSorted().join(', ')}`)
  faults.push(...wayBack(cycle.at(-1)))
}
for (const cycle of cyclesOf(files))
  faults.push(`these files import each other: ${cycle.join(', ')}`)

if (faults.length > 0) {
  process.exitCode = 1
  for (const fault of faults) console.error(fault)
}
