/** Loads the modules of a pushed release for a node, whose own process runs no code of authors. The argument is the time for each, in milliseconds. */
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
const results = await loadModules(config, problems, Number(process.argv[2]))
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
