import { realWorld } from '../../../src/base/world.ts'
import { Copies } from '../../../src/node/commands/copies.ts'

/** The copies of a node without commands, for a deploy that runs outside a node. */
export function noCopies(): Copies {
  return new Copies({ clock: realWorld.clock } as never, {} as never)
}
