/** The schema of the settings that Aries uses. `keys.ts` lists all keys. */
import { z } from 'zod'
import { withSlashes } from './file.ts'

const names = z.array(z.string()).optional()
const path = z
  .string()
  .refine(
    (text) => process.platform === 'win32' || !/^[A-Z]:[\\/]/i.test(text),
    'is on a drive of Windows; write a relative path',
  )
  .overwrite(withSlashes)
const texts = z.record(z.string(), z.string())

const migrationSchema = z.looseObject({
  new_classes: names,
  new_sqlite_classes: names,
  renamed_classes: z.array(z.looseObject({ from: z.string(), to: z.string() })).optional(),
  deleted_classes: names,
  transferred_classes: z
    .array(z.looseObject({ from: z.string(), from_script: z.string(), to: z.string() }))
    .optional(),
})

const exportSchema = z.looseObject({
  type: z.string(),
  state: z.string().optional(),
  renamed_to: z.string().optional(),
  transfer_from: z.string().optional(),
})

const rateLimitSchema = z.looseObject({
  name: z.string(),
  namespace_id: z.union([z.string(), z.number().transform(String)]),
  simple: z.looseObject({ limit: z.number(), period: z.number() }),
})

const unsafeSchema = z.looseObject({}).superRefine((binding, context) => {
  if (binding['type'] !== 'ratelimit') return
  for (const issue of rateLimitSchema.safeParse(binding).error?.issues ?? [])
    context.addIssue({ ...issue })
})

export const wranglerSchema = z.looseObject({
  name: z.string().optional(),
  account_id: z.string().optional(),
  main: path.optional(),
  tsconfig: path.optional(),
  jsx_factory: z.string().optional(),
  jsx_fragment: z.string().optional(),
  keep_names: z.boolean().optional(),
  compatibility_date: z.string().optional(),
  compatibility_flags: names,
  rules: z
    .array(
      z.looseObject({
        type: z.string(),
        globs: z.array(z.string()),
        fallthrough: z.boolean().optional(),
      }),
    )
    .optional(),
  alias: texts.optional(),
  define: texts.optional(),
  build: z
    .looseObject({
      command: z.string().optional(),
      cwd: path.optional(),
      watch_dir: z.union([path, z.array(path)]).optional(),
    })
    .optional(),
  vars: z.record(z.string(), z.unknown()).optional(),
  secrets: z.looseObject({ required: names }).optional(),
  durable_objects: z
    .looseObject({
      bindings: z
        .array(
          z.looseObject({
            name: z.string(),
            class_name: z.string(),
            script_name: z.string().optional(),
          }),
        )
        .default([]),
    })
    .optional(),
  services: z
    .array(
      z.looseObject({
        binding: z.string(),
        service: z.string(),
        entrypoint: z.string().optional(),
        props: z.record(z.string(), z.unknown()).optional(),
      }),
    )
    .optional(),
  migrations: z.array(migrationSchema).optional(),
  exports: z.record(z.string(), exportSchema).optional(),
  assets: z
    .looseObject({
      directory: path.optional(),
      binding: z.string().optional(),
      html_handling: z
        .enum(['auto-trailing-slash', 'force-trailing-slash', 'drop-trailing-slash', 'none'])
        .optional(),
      not_found_handling: z.enum(['none', 'single-page-application', '404-page']).optional(),
      run_worker_first: z.union([z.boolean(), z.array(z.string())]).optional(),
    })
    .optional(),
  kv_namespaces: z
    .array(z.looseObject({ binding: z.string(), id: z.string().optional() }))
    .optional(),
  d1_databases: z
    .array(
      z.looseObject({
        binding: z.string(),
        database_name: z.string().optional(),
        migrations_dir: path.optional(),
        migrations_pattern: z.string().optional(),
        migrations_table: z.string().optional(),
      }),
    )
    .optional(),
  queues: z
    .looseObject({
      producers: z
        .array(
          z.looseObject({
            binding: z.string(),
            queue: z.string(),
            delivery_delay: z.number().optional(),
          }),
        )
        .optional(),
      consumers: z
        .array(
          z.looseObject({
            queue: z.string(),
            max_batch_size: z.int().min(1).max(100).optional(),
            max_batch_timeout: z.number().min(0).max(60).optional(),
            max_retries: z.int().min(0).max(100).optional(),
            dead_letter_queue: z.string().optional(),
            max_concurrency: z.int().min(1).max(250).nullable().optional(),
            retry_delay: z.number().optional(),
          }),
        )
        .optional(),
    })
    .optional(),
  r2_buckets: z
    .array(z.looseObject({ binding: z.string(), bucket_name: z.string().optional() }))
    .optional(),
  hyperdrive: z
    .array(z.looseObject({ binding: z.string(), localConnectionString: z.string().optional() }))
    .optional(),
  ai: z.looseObject({ binding: z.string() }).nullable().optional(),
  ratelimits: z.array(rateLimitSchema).optional(),
  unsafe: z
    .looseObject({ bindings: z.array(unsafeSchema).optional() })
    .nullable()
    .optional(),
  analytics_engine_datasets: z.array(z.looseObject({ binding: z.string() })).optional(),
  triggers: z.looseObject({ crons: z.array(z.string()).optional() }).optional(),
  version_metadata: z.looseObject({ binding: z.string() }).optional(),
  dev: z.looseObject({ ip: z.string().optional(), port: z.number().optional() }).optional(),
})

export type Wrangler = z.output<typeof wranglerSchema>

/** Moves the rate limits of `unsafe.bindings`, where older projects have them, to `ratelimits`. */
export function withUnsafeLimits(data: Wrangler): Wrangler {
  const all = data.unsafe?.bindings ?? []
  const limits = all.filter(({ type }) => type === 'ratelimit')
  return {
    ...data,
    ratelimits: [...(data.ratelimits ?? []), ...limits.map((each) => rateLimitSchema.parse(each))],
    unsafe: { ...data.unsafe, bindings: all.filter((each) => !limits.includes(each)) },
  }
}
