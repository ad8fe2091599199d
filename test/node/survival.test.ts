import t from 'tap'
import { notesOf, survivalText } from '../../src/admin/text.ts'
import type { KnownMember } from '../../src/gossip/types.ts'
import { risksOf, type SurvivalFacts } from '../../src/node/survival.ts'

const LOAD = { cpu: 0.5, cpuCapacity: 2, memoryBytes: 600, memoryBytesMax: 1_000, classes: [] }

function member(id: string, { load = {}, ...rest }: Record<string, unknown> = {}): KnownMember {
  const role = id.startsWith('f') ? 'front' : 'node'
  const all = { id, role, host: `10.0.0.${id[1]}`, state: 'alive', meta: {}, ...rest }
  return { ...all, load: { ...LOAD, ...(load as object) } } as unknown as KnownMember
}
const three = (changes: Record<string, Record<string, unknown>> = {}): KnownMember[] =>
  ['f1', 'f2', 'f3', 'n1', 'n2', 'n3'].map((id) => member(id, changes[id] ?? changes[id[0]!]))

const WHOLE: SurvivalFacts = {
  members: three(),
  commands: [['web', {}]],
  classes: [],
  store: { lacksStandby: false, monitor: 'present' },
}
const DEAD = { state: 'unreachable' }

const CASES: [name: string, facts: Partial<SurvivalFacts>, answer: RegExp, warnings?: number][] = [
  ['three machines', {}, /: yes$/],
  [
    'one machine',
    { members: three({ f: { host: 'localhost' }, n: { host: '127.0.0.1' } }), store: 'file' },
    /: no, because it has one machine$/,
  ],
  ['SQLite behind two fronts', { store: 'file' }, /: no, because the store is an SQLite file$/],
  [
    'a rented store',
    { store: { lacksStandby: false, monitor: 'unknown' } },
    /: unknown, because Aries cannot see/,
  ],
  ['a store that is away', { store: undefined }, /: unknown/],
  ['no monitor', { store: { lacksStandby: false, monitor: 'away' } }, /: no, .*monitor/, 1],
  ['no standby', { store: { lacksStandby: true, monitor: 'unknown' } }, /: no, .*behind or away$/],
  [
    'one front',
    { members: three({ f2: DEAD, f3: DEAD }) },
    /no second machine has a running front$/,
  ],
  ['a dead node', { members: three({ n3: DEAD }) }, /half .* without 10.0.0.1 or 10.0.0.2$/],
  [
    'pins',
    {
      commands: [
        ['uploads', { pin: ['n1'] }],
        ['web', { pin: ['n1', 'n2'] }],
      ],
      classes: [['room', { pin: ['n3'] }]],
    },
    /because the command uploads is pinned to n1; the class room is pinned to n3$/,
  ],
  ['busy cores', { members: three({ n: { load: { cpu: 1.3 } } }) }, /lack the CPU/],
  ['cores that just suffice', { members: three({ n: { load: { cpu: 1.1 } } }) }, /: yes$/],
  [
    'cordoned nodes',
    { members: three({ n2: { meta: { cordoned: true } }, n3: { meta: { draining: true } } }) },
    /lack the CPU for the work of 10.0.0.1$/,
  ],
  [
    'large states',
    { members: three({ n2: { load: { classes: [{ workers: 8, stateBytes: 100 }] } } }) },
    /lack the memory for the work of 10.0.0.2$/,
  ],
  [
    'large copies of commands',
    { copyBytesOn: (node) => (node === 'n3' ? 800 : 0) },
    /lack the memory for the work of 10.0.0.3$/,
  ],
]

for (const [name, facts, answer, warnings = 0] of CASES) {
  t.test(`the status judges ${name}`, async (t) => {
    const statuses = [{ id: 'n1', ready: true, notes: [], risks: risksOf({ ...WHOLE, ...facts }) }]
    t.match(survivalText(statuses), answer)
    t.equal(notesOf({ notes: [] }, statuses).length, warnings, 'only a fault fails `--check`')
  })
}
