import { PassThrough } from 'node:stream'
import t from 'tap'
import { Finishing } from '../../src/front/addresses/finishing.ts'

const DUE = { sessions: 0, lasting: 'run', cutsResponses: false, cutsAll: false } as const

t.test('the sessions of a blocked host hold up no session of another host', async (t) => {
  const sessions = Array.from({ length: 240 }, (_, i) => {
    const session = { link: i % 2 ? 'blocked' : 'healthy', client: {}, isLeaving: false }
    return [{ stream: new PassThrough() }, session] as const
  })
  const batches: string[] = []
  const departure = {
    parked: [],
    sessions: () => sessions,
    open: () => sessions.map(([tracked]) => tracked),
    mayMove: () => true,
    isLeaving: () => false,
    parkClosing() {},
    whenParked: () => new Promise(() => {}),
    parkSessions(batch: typeof sessions) {
      for (const [, session] of batch) Object.assign(session, { isLeaving: true })
      const hosts = new Set(batch.map(([, { link }]) => link))
      batches.push(`${batch.length} ${[...hosts].join()}`)
      return hosts.has('blocked') ? new Promise(() => {}) : Promise.resolve()
    },
  }
  const finishing = new Finishing(departure as never)
  for (let step = 0; step < 8; step++) await finishing.step(DUE)
  t.same(
    batches,
    [50, 50, 20].flatMap((count) => [`${count} healthy`, `${count} blocked`]),
  )
})
