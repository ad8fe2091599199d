/**
 * Tells whether a text may be only the beginning of a file that is still being copied. YAML and lists of users stay valid
 * when they are cut, and a route that has lost its `allow` is open to everybody. Pure.
 */

/** The name in a line of YAML, JSON, TOML or an environment file. Other lines, such as the items of a list, have none. */
const NAME = /^[\s{-]*["']?([\w.-]+)["']?(?::(?:\s|$)|\s*=)/
const COMMENT_OR_EMPTY = /^(?:#|\/\/|$)/

/** Whether `now` lacks a setting of `before`, or the end of its last line. Changed values and added settings do not count. */
export function looksCut(before: string, now: string): boolean {
  if (before.endsWith('\n') && !now.endsWith('\n')) return true
  const [oldLines, newLines] = [linesOf(before), linesOf(now)]
  const unique = uniqueIn(newLines)
  const landmarks = new Set([...uniqueIn(oldLines)].filter((line) => unique.has(line)))
  const kept = countsOf(settingsIn(newLines, landmarks))
  return [...countsOf(settingsIn(oldLines, landmarks))].some(
    ([setting, count]) => count > (kept.get(setting) ?? 0),
  )
}

function linesOf(text: string): string[] {
  return text
    .split('\n')
    .map((line) => line.trim())
    .filter((line) => !COMMENT_OR_EMPTY.test(line))
}

/**
 * Identifies each setting by its name and by the nearest line above it that both texts have once. So the `allow` of a new
 * route does not make up for the `allow` that another route has lost.
 */
function settingsIn(lines: readonly string[], landmarks: ReadonlySet<string>): string[] {
  let landmark = ''
  return lines.map((line) => {
    const name = NAME.exec(line)?.[1] ?? ''
    const above = landmark
    if (landmarks.has(line)) landmark = line
    // The first line of a route stands for itself, so that routes may change places.
    const beginsItem = name !== '' && line.startsWith('-')
    return `${beginsItem ? landmark : above}\n${name}`
  })
}

function uniqueIn(lines: readonly string[]): Set<string> {
  const counts = countsOf(lines)
  return new Set(lines.filter((line) => counts.get(line) === 1))
}

function countsOf(texts: readonly string[]): Map<string, number> {
  const counts = new Map<string, number>()
  for (const text of texts) counts.set(text, (counts.get(text) ?? 0) + 1)
  return counts
}
