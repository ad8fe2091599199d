/** Workers with a database on a store that loses commits or their answers, at random. */
import t from 'tap'
import { randomInt, seededRandom } from '../../../../src/base/world.ts'
import { decodeSection } from '../../../../src/worker/section.ts'
import { SpoiledHost } from '../../../helpers/host-in-process.ts'
import { until } from '../../../helpers/until.ts'

const POST = { method: 'POST' }

interface Books {
  readonly transfers: number
  readonly booked: number
  readonly sum: number | null
  readonly integrity_check: string
}

for (const name of ['bank', 'relaxed-bank']) {
  t.test(`${name}: database and state agree, and have all that was acknowledged`, async (t) => {
    const id = { class: name, key: 'b' }
    const host = await SpoiledHost.start(t)
    await host.open(id)
    const random = seededRandom(7)
    let acknowledged = 0
    let unknown = 0
    for (let round = 0; round < 25; round++) {
      host.spoil = (['nothing', 'answers', 'everything'] as const)[randomInt(random, 3)]!
      const path = `/?bytes=${randomInt(random, 9_000)}`
      const sent = Array.from({ length: 3 }, () => host.request(id, { ...POST, path }))
      for (const { status, code } of await Promise.all(sent)) {
        if (status === 200) acknowledged++
        else if (code === 'ARIES_E_OUTCOME_UNKNOWN') unknown++
      }
      host.spoil = 'nothing'
      host.ring(250)
      let books: Books | undefined
      await until('it serves again', async () => {
        const { status, body } = await host.request(id, POST)
        if (status === 200) books = JSON.parse(body)
        // It was dropped.
        if (status === 421) await host.open(id, (await host.store.owner(id))!.epoch)
        return books !== undefined
      })
      acknowledged++
      const { transfers, booked, ...rest } = books!
      t.same(rest, { sum: 0, integrity_check: 'ok' })
      t.equal(booked, transfers)
      t.ok(
        booked >= acknowledged && booked <= acknowledged + unknown,
        `${booked} in round ${round}`,
      )
      // An unknown one counts from now on, or never.
      acknowledged = booked
      unknown = 0
    }
    // The folder of the store is removed before the host stops, which would wait for a relaxed commit forever.
    await until('the last transfer is stored', async () => {
      const stored = (await host.store.load(id))!.sections.find((one) => one.name === 'transfers')
      return decodeSection(stored!.value) === acknowledged
    })
  })
}
