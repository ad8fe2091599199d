/** `node config/generate.ts [--check]` writes `config/*.schema.json` from the zod schemas. */
import { fileURLToPath } from 'node:url'
import { z } from 'zod'
import { type GeneratedFile, runGenerator } from '../docs/generated.ts'
import { mapSchema } from '../src/config/schema/map.ts'
import { configSchema } from '../src/config/schema.ts'
import { scenarioSchema } from '../src/simulations/scenario/schema.ts'

function schemaText(schema: z.ZodType): string {
  const json = z.toJSONSchema(schema, { io: 'input', target: 'draft-07' })
  // For settings that entries of the file share, see `src/config/text/yaml-aliases.ts`.
  const patternProperties = { '^x-': {} }
  return `${JSON.stringify({ ...json, patternProperties }, undefined, 2)}\n`
}

function target(name: string): string {
  return fileURLToPath(new URL(name, import.meta.url))
}

export function schemaFiles(): GeneratedFile[] {
  return [
    { file: target('aries.schema.json'), text: schemaText(configSchema) },
    { file: target('cluster.schema.json'), text: schemaText(mapSchema) },
    { file: target('scenario.schema.json'), text: schemaText(scenarioSchema) },
  ]
}

if (import.meta.main) runGenerator(schemaFiles(), process.argv.slice(2))
