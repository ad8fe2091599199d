/** The routes of the old name reach a renamed command during a push, so another program must never pass for it. */
import t from 'tap'
import { type CommandIn, isRenamed } from '../../src/config/command-changes.ts'

function commandOf(name: string, paths: string[], settings = {}, beside: string[] = []): CommandIn {
  const config = { name, command: 'npm start', lifecycle: 'stop-first', ...settings }
  const commands = new Map([name, ...beside].map((each) => [each, config]))
  const routes = paths.map((path) => ({ path, program: { name } }))
  return { config, all: { commands, routes, listeners: [] } } as never
}

const old = commandOf('old', ['/a', '/b'])
const OTHER_LINE = { command: 'node other.js' }

for (const [what, fresh, expected] of [
  ['the same line', commandOf('new', ['/c']), true],
  ['the same routes', commandOf('new', ['/b', '/a'], OTHER_LINE), true],
  ['only some of the routes', commandOf('new', ['/a'], OTHER_LINE), false],
  ['the same line for another tenant', commandOf('new', ['/c'], { env: { TENANT: 'b' } }), false],
  ['the old command beside it', commandOf('new', ['/c'], {}, ['old']), false],
] as const)
  t.test(`a command with ${what} is ${expected ? 'the same' : 'another'} program`, async (t) => {
    t.equal(isRenamed(old, fresh), expected)
    t.equal(isRenamed(fresh, old), expected)
  })
