/** Ids, timers and alarms of Durable Objects. */

import { setTimeout as sleep } from 'node:timers/promises'
import t from 'tap'
import { setTimeout as setObjectTimeout } from '../../src/cloudflare/http/external.ts'
import {
  DurableObjectId,
  idFromName,
  idFromString,
  idOf,
  uniqueId,
} from '../../src/cloudflare/object-id.ts'
import type { DurableObjectState } from '../../src/cloudflare/object-state.ts'
import { until } from '../helpers/until.ts'
import { alarms, inObject, move, ring, setFlags } from './in-object.ts'

const HEX = /^[0-9a-f]{64}$/
const UUID = '0f8fad5b-d9cb-469f-a165-70867728950e'
const READABLE = [
  'lobby',
  'ü ß/%',
  'a\ufffd',
  'A'.repeat(28),
  UUID,
  `user:${UUID}`,
  '000000000000000000000000000000',
]
const OTHERS = ['', 'a\0', 'a\ud800', 'A'.repeat(29), 'a'.repeat(64), 'x'.repeat(5000)]

t.test('a name has an id of its own', async (t) => {
  const all = [...READABLE, ...OTHERS].map((name) => idFromName('Room', name))
  t.equal(new Set(all.map(String)).size, all.length)
  for (const id of all) {
    t.match(String(id), HEX)
    t.ok(id.equals(idFromName('Room', id.name!)))
    t.notOk(id.equals(idFromName('Other', id.name!)))
  }
})

t.test('the key of the worker is the name of the object, if it is a valid key', async (t) => {
  for (const name of READABLE) {
    const id = idFromName('Room', name)
    t.equal(DurableObjectId.keyOf(id), name)
    t.equal(DurableObjectId.keyOf(idFromString('Room', String(id))), name)
    t.ok(idOf('Room', name).equals(id))
  }
  for (const id of [...OTHERS.map((name) => idFromName('Room', name)), uniqueId('Room')]) {
    const key = DurableObjectId.keyOf(id)
    t.equal(key, String(id))
    t.equal(DurableObjectId.keyOf(idFromString('Room', String(id).toUpperCase())), key)
    t.ok(idOf('Room', key).equals(id))
  }
})

t.test('refuses ids of other classes', async (t) => {
  t.throws(() => idFromString('Room', 'lobby'), /must be 64 hex digits/)
  const ids = [...READABLE, ...OTHERS].map((name) => idFromName('Other', name))
  for (const id of ['0'.repeat(64), 'f'.repeat(64), ...ids, uniqueId('Other')]) {
    t.throws(() => idFromString('Room', String(id)), /not valid for this namespace/)
  }
  const [first = ''] = ids.map(String)
  t.throws(() => idFromString('Other', `${first.slice(0, -1)}1`), /not valid/)
  t.throws(() => uniqueId('Room').equals(String(uniqueId('Room')) as never), TypeError)
})

t.test('a timer rings in the object that has set it, and not after that has moved', async (t) => {
  const rang: string[] = []
  const start = (name: string): Promise<unknown> =>
    inObject(name, ({ storage }) => {
      setObjectTimeout(() => {
        storage.kv.put('rang', true)
        rang.push(name)
      }, 20)
    })
  await start('moves')
  await move('moves')
  // On a busy machine, it may have rung before the move.
  rang.length = 0
  await start('stays')
  while (rang.length === 0) await sleep(5)
  t.same(rang, ['stays'])
  t.equal(await inObject('stays', ({ storage }) => storage.kv.get('rang')), true)
})

const alarmOf = (name: string): Promise<number | null> => {
  return inObject(name, ({ storage }) => storage.getAlarm())
}

t.test('an alarm has a time in the future', async (t) => {
  const atMs = Date.now() + 1e6
  await inObject('times', async ({ storage }) => {
    t.equal(await storage.getAlarm(), null)
    await storage.setAlarm(new Date(atMs))
    t.equal(await storage.getAlarm(), atMs)
    await storage.setAlarm(atMs + 0.5)
    t.equal(await storage.getAlarm(), atMs)
    for (const wrong of [0, -1, Number.NaN, String(atMs), null, new Date(Number.NaN)]) {
      await t.rejects(storage.setAlarm(wrong as number), TypeError)
    }
    t.equal(await storage.getAlarm(), atMs)
    await storage.deleteAlarm()
    t.equal(await storage.getAlarm(), null)
  })
})

t.test('an alarm in the past rings at once', async () => {
  let rang: string | undefined
  alarms.ring = ({ id }) => {
    rang = id.name
  }
  await inObject('past', ({ storage }) => storage.setAlarm(1))
  await until('it rings', () => rang === 'past')
})

t.test('a failed alarm rings again, with the number of its attempts', async (t) => {
  const infos: object[] = []
  const seen: unknown[] = []
  alarms.ring = async ({ storage }, info) => {
    infos.push(info)
    seen.push(await storage.getAlarm())
    if (infos.length === 1) throw new Error('as asked')
  }
  const beganMs = Date.now()
  await inObject('retries', ({ storage }) => storage.setAlarm(beganMs))
  await until('it has failed', () => infos.length === 1)
  t.ok((await alarmOf('retries'))! >= beganMs, 'others see it until it rings again')
  await until('it rings again', () => infos.length === 2)
  t.match(infos, [
    { retryCount: 0, isRetry: false },
    { retryCount: 1, isRetry: true },
  ])
  t.same(seen, [null, null])
  t.equal(await alarmOf('retries'), null)
})

t.test('an alarm that always fails is dropped, as at Cloudflare', async (t) => {
  alarms.ring = () => Promise.reject(new Error('as asked'))
  await inObject('hopeless', ({ storage }) => storage.setAlarm(Date.now() + 1e6))
  for (let i = 0; i <= 10; i++) await t.rejects(ring('hopeless'), /as asked/)
  t.equal(await alarmOf('hopeless'), null)
})

t.test('keeps the alarm that its handler sets or deletes', async (t) => {
  const next = Date.now() + 2e6
  const cases: [code: (ctx: DurableObjectState) => unknown, after: number | null][] = [
    [({ storage }) => storage.setAlarm(next), next],
    [({ storage }) => storage.deleteAlarm(), null],
    [({ storage }) => storage.setAlarm(next).then(() => storage.deleteAlarm()), null],
    [({ storage }) => storage.deleteAll(), null],
  ]
  for (const [i, [code, after]] of cases.entries()) {
    for (const fails of [false, true]) {
      const name = `handler ${i} ${fails}`
      alarms.ring = async (ctx) => {
        await code(ctx)
        if (fails) throw new Error('as asked')
      }
      await inObject(name, ({ storage }) => storage.setAlarm(Date.now() + 1e6))
      if (fails) await t.rejects(ring(name), /as asked/)
      else await ring(name)
      t.equal(await alarmOf(name), after, name)
    }
  }
})

t.test('deleteAll keeps it if the project has the older behaviour', async (t) => {
  const deleted = (): Promise<boolean> => {
    return inObject('older', async ({ storage }) => {
      await storage.setAlarm(Date.now() + 1e6)
      await storage.deleteAll()
      return (await storage.getAlarm()) === null
    })
  }
  t.equal(await deleted(), true)
  setFlags('delete_all_preserves_alarm')
  t.equal(await deleted(), false)
  setFlags()
})
