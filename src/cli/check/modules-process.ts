/** Loads the modules of a pushed release for a node, whose own process runs no code of authors. */
import { writeSync } from 'node:fs'
import { buffer } from 'node:stream/consumers'
import { deserialize } from 'node:v8'
import { killSelf } from '../../base/child-process.ts'
import '../../base/own-files.ts'
import type { Config } from '../../config/schema.ts'
import { Problems } from '../../config/text/problems.ts'
import { useCloudflarePlatform } from '../members/platform.ts'
import { loadModules } from './modules.ts'

const STDOUT = 1

useCloudflarePlatform()
const config = deserialize(await buffer(process.stdin)) as Config
const problems = new Problems(config.file)
// A deploy gives the modules the same time.
const results = await loadModules(config, problems, config.host.requestTimeoutMs)
for (const { problem } of results) {
  if (problem !== undefined) problems.addAt(config.file, undefined, problem)
}
const warnings = results.flatMap(({ warning }) => warning ?? [])
writeSync(
  STDOUT,
  `\n${JSON.stringify(problems.count > 0 ? problems.toError().toBody() : warnings)}`,
)
// An add-on may keep the process alive.
killSelf()
