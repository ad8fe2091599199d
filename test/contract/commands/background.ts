/** A background process that notes its start, its ticks and its end in the file `ticks`, and what those notes show. */
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'

/** It takes a moment to stop. `before` runs first. */
export function backgroundOf(root: string, version: string, before = ''): string {
  return `import { appendFileSync } from 'node:fs'
const { ARIES_COMMAND: command, ARIES_FENCING_TOKEN: token, PORT: port } = process.env
const note = () => appendFileSync('${root}/ticks', JSON.stringify({ command, version: '${version}', pid: process.pid, token, port, atMs: Date.now() }) + '\\n')
${before}
console.log(command + ' ${version} runs')
note()
if (command !== 'mailer') setInterval(note, 50)
else setInterval(() => {}, 1_000)
process.on('SIGTERM', () => setTimeout(process.exit, 500))
`
}

export interface Tick {
  readonly command: string
  readonly version: string
  readonly pid: number
  readonly token?: string
  readonly port?: string
  readonly atMs: number
}

/** Those of the single program, whatever its name is. */
export function ticksIn(root: string): Tick[] {
  const file = join(root, 'ticks')
  const lines = existsSync(file) ? readFileSync(file, 'utf8').split('\n').slice(0, -1) : []
  return lines.map((line): Tick => JSON.parse(line)).filter(({ command }) => command !== 'mailer')
}

/** Fails if the ticks of two copies interleave, or if a token has not risen. */
export function mustTakeTurns(t: Test, root: string): void {
  const turns = ticksIn(root).filter(({ pid }, i, all) => pid !== all[i - 1]?.pid)
  const late = turns.filter(({ token }, i) => !(Number(token) > Number(turns[i - 1]?.token ?? 0)))
  t.same(late, [], `${turns.length} copies have taken turns`)
}
