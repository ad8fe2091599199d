/** The conditions of a route besides host, path and method. Pure. */
import { listOf } from '../../config/routes.ts'
import type { WantedValue } from '../../config/schema/routes.ts'
import type { Route } from '../../config/schema.ts'
import { Regex } from '../../route/regex.ts'
import type { RequestHead, ValueTest } from '../../route/request.ts'
import { cookiesOf } from '../../route/request-key.ts'

/** The parts of a request that conditions check. */
export type Conditioned = Pick<
  RequestHead,
  'method' | 'target' | 'scheme' | 'listener' | 'header' | 'hasHeader'
>

type Condition = (head: Conditioned) => boolean

/**
 * Returns one function for all conditions of a route; undefined when it has none. Any of several values of a name may
 * match, because it is unknown which one the target reads.
 */
export function compileConditions({
  listener,
  scheme,
  headers = {},
  cookies = {},
  query = {},
}: Route): Condition | undefined {
  const all: Condition[] = []
  const listeners = listOf(listener)
  if (listeners.length > 0) all.push((head) => listeners.includes(head.listener ?? ''))
  if (scheme !== undefined) all.push((head) => head.scheme === scheme)
  for (const [name, wanted] of Object.entries(headers)) {
    const lower = name.toLowerCase()
    const value = typeof wanted === 'string' ? wanted : compileTest(wanted)
    all.push((head) =>
      wanted === ANY ? head.header(lower) !== undefined : head.hasHeader(lower, value),
    )
  }
  for (const [name, wanted] of Object.entries(cookies)) {
    const test = compileTest(wanted)
    const isInLine: ValueTest = (line) => cookiesOf({ header: () => line }, name).some(test)
    all.push((head) => head.hasHeader('cookie', isInLine))
  }
  for (const [name, wanted] of Object.entries(query)) {
    const test = compileTest(wanted)
    all.push(({ target }) => {
      const at = target.indexOf('?')
      return at >= 0 && new URLSearchParams(target.slice(at + 1)).getAll(name).some(test)
    })
  }
  if (all.length === 0) return undefined
  return (head) => all.every((matches) => matches(head))
}

/** Matches any value that is present. */
const ANY = '*'

function compileTest(wanted: WantedValue): ValueTest {
  if (typeof wanted === 'string') return (value) => wanted === ANY || value === wanted
  const regex = new Regex(wanted.regex)
  return (value) => regex.find(value) !== undefined
}
