/** An engine on a real socket, with a planner that a test decides. */

import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import type { Test } from 'tap'
import type { AriesError } from '../../../src/base/errors.ts'
import { Tokens } from '../../../src/base/keys.ts'
import type { ConfigFile } from '../../../src/config/schema.ts'
import { Engine } from '../../../src/front/forward/engine.ts'
import { TargetMeter } from '../../../src/front/metrics/meters.ts'
import { emptyStats, type ShardStats, TARGET } from '../../../src/front/metrics/metrics.ts'
import type { ExchangeRecord } from '../../../src/front/plan/exchange-record.ts'
import type { AttemptFailure, Plan, Planner } from '../../../src/front/plan/plan.ts'
import type { Target } from '../../../src/front/plan/target.ts'
import type { RequestHead } from '../../../src/route/request.ts'
import { Links } from '../../../src/wire/links.ts'
import { transport } from '../../helpers/transport.ts'
import { log, testConfig } from '../stubs.ts'

export function targetAt(port: number, id = `target-${port}`): MeteredTarget {
  return { id, poolKey: id, host: '127.0.0.1', port, meter: new TargetMeter() }
}

export type MeteredTarget = Target & { readonly meter: TargetMeter }

/** The open connections to `target`. */
export function connectionsTo({ meter }: MeteredTarget): number {
  return meter.values[TARGET.connections]!
}

/** Tries its targets in order. */
export class ListPicker {
  readonly repeatable: boolean
  readonly #targets: Target[]
  readonly #none: AriesError | undefined

  /** `none`: what it says behind the last target; undefined: what the attempt there failed with. */
  constructor(targets: readonly Target[], repeatable = false, none?: AriesError) {
    this.#targets = [...targets]
    this.repeatable = repeatable
    this.#none = none
  }

  pick(failure?: AttemptFailure): Target | Promise<Target> {
    const target = this.#targets.shift()
    if (target === undefined) throw this.#none ?? failure!.error
    return target
  }

  answered(): void {}
  done(): void {}
}

export interface Front {
  readonly port: number
  readonly engine: Engine
  readonly heads: RequestHead[]
  readonly stats: ShardStats
  readonly records: ExchangeRecord[]
}

/** The settings of the front, and its id. */
export type EngineInit = ConfigFile['front'] & { readonly front?: string }

export async function startFront(
  t: Test,
  plan: Planner['plan'],
  init: Partial<EngineInit> = {},
): Promise<Front> {
  const heads: RequestHead[] = []
  const records: ExchangeRecord[] = []

  const planner = {
    plan(head: RequestHead): Plan {
      heads.push(head)
      return plan(head)
    },
  }
  const stats = emptyStats()
  const engine = new Engine(
    {
      transport,
      stats,
      links: new Links(transport, new Tokens()),
      planner,
      log,
      hooks: { exchangeDone: (record) => records.push(record) },
    },
    init,
    { ...testConfig({}).front, ...init },
  )
  const server = createServer({ allowHalfOpen: true })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo

  const listening = transport.accept(
    server,
    (client) => engine.accept(client),
    (error) => t.fail(error),
  )
  t.teardown(async () => {
    listening.close()
    await engine.close(0)
  })
  return { port, engine, stats, heads, records }
}

export function reply(body: string): Plan {
  return { kind: 'reply', status: 200, headers: [], body }
}
