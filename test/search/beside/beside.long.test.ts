import { readFileSync } from 'node:fs'
import t from 'tap'
import { explore, seedsFrom } from '../explore.ts'
import { Dice } from '../search.ts'
import type { Case } from './cases.ts'
import { CHOICES } from './choices.ts'
import { lacking } from './proxies.ts'
import { search } from './search.ts'

/** What the search has found in Aries. */
const MENDED: Case[] = [
  {
    route: 'plain',
    h2: true,
    exchanges: [{ request: {}, response: { status: '999 Denied' } }],
    turns: [],
  },
  {
    route: 'library',
    exchanges: [
      {
        request: { upgrade: 'websocket' },
        response: { status: '301 Moved', fields: ['X-Name: müller'] },
      },
    ],
    turns: [],
  },
]

/** Whether the pauses of its case take a few seconds at most. */
function isBrief(seed: number): boolean {
  const one = search.draw(new Dice(seed))
  const pausesMs = JSON.stringify(one).match(/(?<=Ms":)\d+/g) ?? []
  return pausesMs.reduce((sum, ms) => sum + Number(ms), 0) * (one.clients ?? 1) < 4_500
}

t.test('the docs name each choice', async (t) => {
  for (const [page, says] of CHOICES) {
    const text = readFileSync(new URL(`../../../docs/${page}`, import.meta.url), 'utf8')
    t.ok(text.replace(/\s+/g, ' ').includes(says), `${page}: ${says}`)
  }
})

t.test('Aries does what nginx and HAProxy agree on', { skip: lacking() ?? false }, async (t) => {
  const cases = [...MENDED, ...[...seedsFrom(1, 100)].filter(isBrief)]
  const { found, counts } = await explore(search, { cases, shrinks: false })
  t.same(
    found.map(({ kind, text, replay }) => `${kind}\n${text}\n${replay}`),
    [],
  )
  t.ok(counts['exchanges compared']! > cases.length, 'the peers agree on enough', counts)
})
