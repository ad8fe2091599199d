/** Validates `classes` and `resources`: options that exclude each other, and references to names. */

import type { z } from 'zod'
import { isWorkerName } from '../base/identity.ts'
import { suggest } from '../base/suggest.ts'
import type { ConfigDocument } from './document.ts'
import { schedulesIn } from './schedules.ts'
import { classSchema, type Near } from './schema/classes.ts'
import { backgroundSchema } from './schema/command.ts'
import { commandBackendSchema } from './schema/upstreams.ts'
import type { ModuleName } from './schema.ts'
import type { KeyPath } from './text/problems.ts'

/** The names that the options of a class may refer to. */
interface KnownNames {
  readonly classes: ReadonlyMap<ModuleName, string>
  /** The nodes of the map. Undefined if the map cannot be read. */
  readonly nodes: readonly string[] | undefined
}

/** Checks the options of each class, and the names that they refer to. */
export function checkClasses(document: ConfigDocument, known: KnownNames): void {
  for (const [path, nodes] of document.section('resources')) {
    if (!Array.isArray(nodes)) continue
    for (const [i, node] of nodes.entries()) {
      if (typeof node === 'string') checkNode(document, node, [...path, i], known)
    }
  }
  for (const [path, backend] of document.section('backends')) {
    const { pin } = commandBackendSchema.safeParse(backend).data ?? {}
    checkPin(document, pin, path, known)
  }
  for (const [path, command] of document.section('commands'))
    checkPin(document, backgroundSchema.safeParse(command).data?.pin, path, known)
  for (const [path, entry] of schedulesIn(document))
    if ('command' in entry) checkPin(document, entry.pin, path, known)
  for (const [path, options] of document.section('classes')) {
    const [, name] = path
    const parsed = classSchema.safeParse(options).data
    if (parsed) checkOptions(document, path, parsed, known)
    if (known.classes.has(name)) continue
    const words = `is not a worker class of a route; ${hint(name, known.classes.keys(), 'worker')}`
    document.add(path, words, 'key')
  }
}

function checkOptions(
  document: ConfigDocument,
  path: readonly [string, name: string],
  { isolation, lifecycle, sleepAfterMs = 0, standby, near, pin }: z.output<typeof classSchema>,
  known: KnownNames,
): void {
  if (isolation === 'process' && standby > 0) {
    document.add([...path, 'standby'], 'cannot be used with `isolation: process`; leave it out')
  }
  if (lifecycle === 'stop-first' && isolation !== 'process') {
    const words = 'needs `isolation: process`, because the old copy ends with its process'
    document.add([...path, 'lifecycle'], words)
  }
  if (lifecycle === 'stop-first' && sleepAfterMs > 0) {
    const words =
      'cannot be used with `lifecycle: stop-first`, because the application could wake on another node while it still saves; leave it out'
    document.add([...path, 'sleepAfterMs'], words)
  }
  checkPin(document, pin, path, known)
  if (!near) return
  if ('node' in near) checkNode(document, near.node, [...path, 'near', 'node'], known)
  const resources = document.section('resources').map(([[, name]]) => name)
  const words = nearProblem(path[1], near, known.classes, resources)
  if (words) document.add([...path, 'near', Object.keys(near)[0]!], words)
}

function nearProblem(
  name: string,
  near: Near,
  classes: KnownNames['classes'],
  resources: readonly string[],
): string | undefined {
  if ('resource' in near && !resources.includes(near.resource)) {
    return `is not under \`resources\`; ${hint(near.resource, resources, 'resource')}`
  }
  if ('class' in near) {
    if (near.class === name)
      return 'is the class itself: a worker is always near itself; name another class'
    if (!classes.has(near.class)) {
      return `is not a worker class of a route; ${hint(near.class, classes.keys(), 'worker')}`
    }
  }
  if ('worker' in near) {
    const [className = ''] = near.worker.split('/')
    if (!isWorkerName(near.worker)) return 'must be <class>/<key>, the key percent-encoded'
    if (/\/[:{*]/.test(near.worker)) {
      return `refers to one worker, so placeholders are not replaced here; for the worker with the same key write \`near: { class: ${className} }\``
    }
    if (!classes.has(className)) {
      return `names a class that no route has; ${hint(className, classes.keys(), 'worker')}`
    }
  }
  return undefined
}

function checkPin(
  document: ConfigDocument,
  pin: string | string[] | undefined,
  path: KeyPath,
  known: KnownNames,
): void {
  for (const [i, node] of [pin ?? []].flat().entries()) {
    checkNode(document, node, [...path, 'pin', ...(Array.isArray(pin) ? [i] : [])], known)
  }
}

function checkNode(
  document: ConfigDocument,
  node: string,
  path: KeyPath,
  { nodes }: KnownNames,
): void {
  if (nodes === undefined || nodes.includes(node)) return
  document.add(path, `${node} is not a node of the cluster file; ${hint(node, nodes, 'node')}`)
}

function hint(name: string, known: Iterable<string>, what: string): string {
  const all = [...known]
  const meant = suggest(name, all)
  if (meant) return `did you mean \`${meant}\`?`
  if (all.length === 0) return what === 'worker' ? 'no route has a worker' : `there is no ${what}`
  return `there are ${all.map((each) => `\`${each}\``).join(', ')}`
}
