/** Schema of a scenario file. docs/results/scenarios.md describes the keys. */
import { z } from 'zod'
import { withUnits } from '../../config/schema/values.ts'

const amount = z.number().positive().max(1e9)
const whole = (max: number) => z.int().min(1).max(max)
const between = (min: number, max: number) => z.number().min(min).max(max)
const seconds = withUnits(between(0, 1e7), 's')

/** How a value is drawn for each job. */
const distribution = z
  .union([
    z.strictObject({ fixed: amount.describe('The same for every job.') }),
    z.strictObject({
      inverse: amount.describe(
        'This value divided by a uniform random number from (0, 1]: a heavy tail.',
      ),
      max: amount.optional().describe('Upper limit.'),
    }),
    z.strictObject({
      exponential: amount.describe('The mean of an exponential distribution.'),
      max: amount.optional().describe('Upper limit.'),
    }),
    z.strictObject({
      uniform: z.tuple([z.number().min(0), amount]).describe('Uniform between the two values.'),
    }),
  ])
  .describe('A distribution.')

const machine = z.strictObject({
  id: z
    .string()
    .regex(/^[a-z0-9][a-z0-9-]{0,31}$/, 'must be lower-case letters, digits and dashes, at most 32')
    .describe('Name of the machine. With `count`, `-1`, `-2` and so on are appended.'),
  count: whole(1_024).default(1).describe('Number of machines of this kind.'),
  cores: whole(1_024).default(1).describe('Number of jobs that can run at full speed at once.'),
  speed: z
    .number()
    .positive()
    .max(1_000)
    .default(1)
    .describe('CPU seconds of work done per second.'),
  memoryMb: amount.describe('Memory. The jobs thrash when they need more in total.'),
})

const failure = z.strictObject({
  machine: z.string().describe('Full name of the machine.'),
  atS: seconds.describe('Start of the failure.'),
  forS: withUnits(z.number().positive().max(1e7), 's').describe('Duration of the failure.'),
  speedLeft: z
    .number()
    .min(0)
    .lt(1)
    .default(0)
    .describe(
      'Part of the speed that remains for jobs. 0: the machine is down, and its jobs are lost.',
    ),
})

const published = z.strictObject({
  policy: z.string(),
  to: z.string(),
  ratio: z.number().positive(),
})

export const scenarioSchema = z
  .strictObject({
    about: z
      .string()
      .default('')
      .describe('One or two sentences that are printed above the results.'),
    beside: z
      .array(z.string())
      .max(8)
      .default([])
      .describe('Scenarios that run together with this one: variants of it.'),
    machines: z.array(machine).min(1).max(256),
    jobs: z.strictObject({
      untilS: withUnits(z.number().positive().max(1e7), 's').describe(
        'Jobs arrive until this second.',
      ),
      everyS: withUnits(between(0.001, 1e6), 's').describe('Mean time between two arrivals.'),
      gaps: z
        .enum(['exponential', 'geometric', 'even'])
        .default('exponential')
        .describe('Distribution of that time. `geometric` gives whole seconds.'),
      cpuS: distribution.describe('CPU seconds of a job on a machine of speed 1.'),
      memoryMb: distribution.describe('Memory of a job. It is known when the job arrives.'),
      batches: z
        .strictObject({
          part: between(0, 1).describe('Part of the arrivals that are batches.'),
          jobsMax: whole(1_000).describe('Maximum number of jobs in a batch.'),
          cpuTimes: amount.describe(
            'CPU seconds of a batch, as a multiple of those of a single job.',
          ),
          share: z
            .enum(['divided', 'each'])
            .describe(
              '`divided`: the jobs share the CPU seconds. `each`: every job needs all of them.',
            ),
        })
        .optional(),
    }),
    thrashing: between(1, 1_000)
      .default(10)
      .describe('Factor by which jobs run slower on a machine that is short of memory.'),
    newsS: between(0, 60)
      .default(0)
      .describe('Time between two load reports of a machine. 0: changes are known immediately.'),
    roundS: between(0.1, 600)
      .default(1)
      .describe('Time between two rounds in which a machine considers moving its jobs.'),
    look: whole(64)
      .default(2)
      .describe('Number of random machines that MOSIX and E-MOSIX check in a round.'),
    failures: z.array(failure).max(1_000).default([]),
    published: z
      .array(published)
      .max(100)
      .default([])
      .describe('Published ratios of mean slowdowns, printed beside the measured ones.'),
  })
  .describe('A scenario of `aries simulate`.')

export type Distribution = z.output<typeof distribution>
export type ScenarioFile = z.output<typeof scenarioSchema>
export type Failure = z.output<typeof failure>

export interface MachineInit {
  readonly id: string
  readonly cores: number
  readonly speed: number
  readonly memoryMb: number
}

/** A validated scenario, with its machines listed one by one. */
export interface Scenario extends Omit<ScenarioFile, 'machines'> {
  readonly name: string
  readonly machines: readonly MachineInit[]
}
