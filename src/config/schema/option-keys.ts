import { z } from 'zod'
import type { Scope } from '../../route/option.ts'
import { OPTIONS, type OptionKeys } from '../../route/options/list.ts'
import * as values from './values.ts'

/** The keys that options add to the routes of a scope. */
export function optionKeys<On extends Scope>(scope: On): OptionKeys<On> {
  const options = OPTIONS.filter(({ on }) => on === scope)
  return Object.assign({}, ...options.map(({ schema }) => schema({ z, ...values })))
}
