import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const run = promisify(execFile)
const SCRIPT = fileURLToPath(new URL('./wrk.lua', import.meta.url))

interface Hits {
  readonly count: number
  readonly errors: number
  readonly seconds: number
  readonly p50Ms: number
  readonly p99Ms: number
}

/** wrk takes whole seconds. */
export async function wrk(
  url: string,
  { connections, seconds }: { readonly connections: number; readonly seconds: number },
): Promise<Hits> {
  const args = ['-t1', `-c${connections}`, `-d${seconds}s`, '-s', SCRIPT, url]
  const { stdout } = await run('wrk', args)
  const result = /^RESULT (.*)$/m.exec(stdout)
  if (result === null) throw new Error(`wrk printed no result: ${stdout}`)
  return JSON.parse(result[1]!) as Hits
}
