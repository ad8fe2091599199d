/** Cron triggers of wrangler files. */
import t from 'tap'
import { nextTimeMs } from '../../src/base/alarm-rule.ts'
import { Problems } from '../../src/config/text/problems.ts'
import { cronRule, isDue } from '../../src/config/wrangler/crons.ts'
import { checkCrons, storesOf } from '../../src/config/wrangler/stores.ts'

t.test('days of the week count from Sunday on, as at Cloudflare', async (t) => {
  const rules = {
    '0 18 * * 1': '0 18 * * 0',
    '10 7 * * 2-6': '10 7 * * 1-5',
    '0 0 * * 2/2,7': '0 0 * * 1-6/2,6',
    '0 0 * * 6#2': '0 0 * * 5#2',
    '0 0 * * 6L': '0 0 * * 5L',
    '*/5 1-7 1 * MON-FRI': '*/5 1-7 1 * MON-FRI',
  }
  for (const [given, own] of Object.entries(rules)) t.same(cronRule(given), { cron: own }, given)
})

t.test('triggers fire at the times that they have at Cloudflare', async (t) => {
  const times = {
    '10/20 0 1 * *': ['01-01T00:10', '01-01T00:30', '01-01T00:50', '02-01T00:10'],
    '0 22-1 * * *': ['01-01T01:00', '01-01T22:00', '01-01T23:00', '01-02T00:00'],
    '0 21-4/2 2 * *': ['01-02T01:00', '01-02T03:00', '01-02T21:00', '01-02T23:00'],
    '0 8 * * fri-MON': ['01-01T08:00', '01-02T08:00', '01-03T08:00', '01-04T08:00', '01-08T08:00'],
    '0 8 * * 2/3': ['01-04T08:00', '01-07T08:00', '01-11T08:00'],
    '0 8 * * L': ['01-02T08:00', '01-09T08:00'],
    '0 8 1 DEC-FEB *': ['01-01T08:00', '02-01T08:00', '12-01T08:00'],
    '0 8 L-2 * *': ['01-29T08:00', '02-26T08:00', '03-29T08:00', '04-28T08:00'],
    '0 8 L-1W * *': ['01-29T08:00', '02-26T08:00', '03-30T08:00', '04-29T08:00', '05-31T08:00'],
    '0 8 L-30 * *': ['01-01T08:00', '03-01T08:00', '05-01T08:00'],
    '0 8 L-2 * 2#1': ['01-04T08:00', '01-29T08:00', '02-01T08:00'],
  }
  for (const [cron, wanted] of Object.entries(times)) {
    const found: string[] = []
    for (let atMs = Date.UTC(2027, 0, 1); found.length < wanted.length; ) {
      atMs = nextTimeMs(cronRule(cron), atMs, atMs)!
      if (await isDue(cron, atMs)) found.push(new Date(atMs).toISOString().slice(5, 16))
    }
    t.same(found, wanted, cron)
  }
})

t.test('refuses invalid cron triggers', async (t) => {
  const problems = new Problems('wrangler.json')
  const crons = ['0 0 * * *', 'every day', '0 0 31 2 *']
  await checkCrons(
    { file: 'wrangler.json', stores: storesOf({ triggers: { crons } }, '/') },
    problems,
  )
  t.equal(problems.count, 2)
  t.match(
    problems.toError().message,
    /"every day".*not a cron expression[\s\S]*"0 0 31 2 \*" never fires/,
  )
})
