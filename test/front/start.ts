/** A front inside the test, for stubs of members and of DNS. As under `aries dev`, its shard needs no thread. */

import { realWorld } from '../../src/base/world.ts'
import type { Config } from '../../src/config/schema.ts'
import { Front } from '../../src/front/front.ts'
import type { Dns } from '../../src/front/upstreams/upstream-names.ts'
import type { Teardown } from '../helpers/teardown.ts'
import { log, type StubMembership } from './stubs.ts'

export interface StartedFront {
  readonly front: Front
  readonly port: number
  readonly url: string
}

export async function startFront(
  t: Teardown,
  membership: StubMembership,
  config: Config,
  dns?: Dns,
): Promise<StartedFront> {
  const waitLimits = () => ({ finishLeftMs: config.finishTimeoutMs })
  const front = new Front(
    { log, world: realWorld, membership, waitLimits, ...(dns && { dns }) },
    { config, id: 'f1', isDev: true },
  )
  await front.start()
  t.teardown(() => front.stop())
  const { port } = front.addresses()[0]!
  return { front, port, url: `http://127.0.0.1:${port}` }
}
