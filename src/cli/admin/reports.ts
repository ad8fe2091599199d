import type { ReadOptions } from '../terminal/options.ts'
import { EXIT, ignoreClosedOutput, print, printJson } from '../terminal/output.ts'
import { type AdminClient, changing } from './client.ts'
import { watchResponses } from './running-work.ts'

/** Prints each report as it arrives, or with `--json` all at the end. Resolves with the exit code. */
export async function printReports<R extends { readonly failure: string | null }>(
  options: ReadOptions,
  work: (client: AdminClient) => AsyncIterable<R>,
  text: (report: R, earlier: readonly R[]) => string,
): Promise<number> {
  ignoreClosedOutput()
  const reports = await changing(options, async (client) => {
    const done: R[] = []
    const remarkOnResponses = await watchResponses(client)
    for await (const report of work(client)) {
      if (!options.json) print(text(report, done))
      done.push(report)
    }
    await remarkOnResponses()
    return done
  })
  if (options.json) printJson(reports)
  return reports.some(({ failure }) => failure !== null) ? EXIT.failed : EXIT.ok
}
