/**
 * The policies of HAProxy and nginx. They lose nothing by a server that is down: they try another one at once, and
 * use it again in the moment in which it is back.
 */
import { randomInt } from '../../../src/base/world.ts'
import type { Policy, PolicyInit } from './policy.ts'

/** Chooses one of `open`, which begins with the server that was chosen longest ago. */
type Rule = (open: readonly number[], inFlight: Int32Array, init: PolicyInit) => number

function policyOf(rule: Rule): Policy {
  return (init) => {
    const inFlight = new Int32Array(init.servers)
    const order = Array.from(inFlight.keys())
    return () => {
      let server: number | undefined
      return {
        pick() {
          const open = order.filter((one) => !init.isDown(one))
          if (server !== undefined) inFlight[server]! -= 1
          server = open.length === 0 ? undefined : rule(open, inFlight, init)
          if (server === undefined) return undefined
          order.push(...order.splice(order.indexOf(server), 1))
          inFlight[server]! += 1
          return server
        },
        answered: () => true,
        lasts() {},
        done() {
          if (server !== undefined) inFlight[server]! -= 1
        },
      }
    }
  }
}

function least(servers: readonly number[], inFlight: Int32Array): number {
  return servers.reduce((best, one) => (inFlight[one]! < inFlight[best]! ? one : best))
}

export const RIVALS: Readonly<Record<string, Policy>> = {
  'round robin': policyOf((open) => open[0]!),
  'least connections': policyOf(least),
  // HAProxy's `random`.
  'better of two': policyOf((open, inFlight, { random }) => {
    const draw = (): number => open[randomInt(random, open.length)]!
    return least([draw(), draw()], inFlight)
  }),
}
