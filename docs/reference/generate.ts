/**
 * `node docs/reference/generate.ts [--check]` writes `docs/reference/` from tables in the source, and the
 * figures of the README and of `docs/results/` from `docs/figures/`.
 */
import { fileURLToPath } from 'node:url'
import { type GeneratedFile, runGenerator } from '../generated.ts'
import { figureFiles } from '../results/pages/pages.ts'
import { cliPage } from './pages/cli-page.ts'
import { configPage } from './pages/config-page.ts'
import { errorsPage } from './pages/errors-page.ts'
import { httpApiPage, internalApiPage } from './pages/http-api-page.ts'
import { limitsPage } from './pages/limits-page.ts'
import { metricsPage } from './pages/metrics-page.ts'

export function referenceFiles(): GeneratedFile[] {
  return [
    { file: target('cli.md'), text: cliPage() },
    { file: target('config.md'), text: configPage() },
    { file: target('errors.md'), text: errorsPage() },
    { file: target('http-api.md'), text: httpApiPage() },
    { file: target('../internals/admin-api.md'), text: internalApiPage() },
    { file: target('limits.md'), text: limitsPage() },
    { file: target('metrics.md'), text: metricsPage() },
    ...figureFiles(),
  ]
}

function target(name: string): string {
  return fileURLToPath(new URL(name, import.meta.url))
}

if (import.meta.main) runGenerator(referenceFiles(), process.argv.slice(2))
