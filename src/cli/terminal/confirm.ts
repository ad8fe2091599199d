import { createInterface } from 'node:readline/promises'
import { AriesError } from '../../base/errors.ts'

/** `yes`: the user gave `--yes`. Without it and without a terminal, throws `ARIES_E_USAGE`. */
export async function confirm(question: string, yes: boolean | undefined): Promise<boolean> {
  if (yes) return true
  if (!process.stdin.isTTY || !process.stderr.isTTY) {
    throw new AriesError('ARIES_E_USAGE', `${question} Confirm it with --yes`)
  }
  const terminal = createInterface({ input: process.stdin, output: process.stderr })
  // A terminal that hangs up has not confirmed. Restoring its mode then fails, too.
  const gone = new Promise<string>((resolve) => {
    for (const event of ['close', 'error']) terminal.on(event, () => resolve(''))
  })
  process.stdin.on('error', () => {})
  try {
    const answer = await Promise.race([terminal.question(`${question} [y/N] `), gone])
    return /^y(es)?$/i.test(answer.trim())
  } catch (error) {
    // Ctrl-C or Ctrl-D.
    if ((error as Error).name === 'AbortError') return false
    throw error
  } finally {
    terminal.close()
  }
}
