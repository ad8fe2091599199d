/** What a worker keeps when its host process is killed. */
import t from 'tap'
import { forever, isOpen, Scripted, wait } from '../../helpers/scripted.ts'
import { ScriptedCluster } from '../../helpers/scripted-cluster.ts'
import { until } from '../../helpers/until.ts'

const workers = {
  plain: Scripted,
  configured: Scripted,
  former: class extends Scripted {
    static readonly sessions = isOpen('changed') ? undefined : 'durable'
  },
  durable: class extends Scripted {
    static readonly sessions = 'durable'
  },
  interleaving: class extends Scripted {
    static readonly sessions = 'durable'
    static readonly interleaving = true
  },
  relaxed: class extends Scripted {
    static override readonly durability = 'relaxed'
  },
  bank: class extends Scripted {
    static override readonly schema = [
      'CREATE TABLE customers(id INTEGER PRIMARY KEY, address TEXT); CREATE INDEX by_address ON customers(address)',
    ]
  },
}
const classes = { configured: { sessions: 'durable' } }
const app = await ScriptedCluster.start(t, { nodes: 2, workers, config: { classes } })

/** One crash does for all cases: they wait for each other. */
const CASES = 9
const arrived = { prepared: 0, ready: 0 }
function together(step: keyof typeof arrived): Promise<void> {
  arrived[step]++
  return until(`all cases are ${step}`, () => arrived[step] === CASES, 120_000)
}
let crashed: Promise<unknown> | undefined
/** `last` runs when the others are prepared, too. */
async function crash(last?: () => Promise<unknown>): Promise<void> {
  await together('prepared')
  await last?.()
  await together('ready')
  crashed ??= Promise.all([app.crash('n1'), app.crash('n2')])
  await crashed
}
t.jobs = CASES

t.test('stored replies and alarms survive', async (t) => {
  const worker = app.worker('plain')
  const set = () =>
    worker.ask(
      (self) => {
        self.setAlarm('yearly', { cron: '0 0 1 1 *' })
        self.setAlarm('often', { everyMs: 1_000 })
        return [self.add(), self.getAlarm('yearly')]
      },
      { headers: { 'idempotency-key': 'k' } },
    )
  const { body } = await set()
  await crash()
  const { often = 0 } = await worker.stored()
  await until(
    'it rings without a request',
    async () => Number((await worker.stored())['often']) > Number(often),
  )
  const again = await set()
  t.same([again.body, again.headers.get('idempotent-replayed')], [body, 'true'])
  t.same(
    await worker.run((self) => [self.state.get('n'), self.getAlarm('yearly')]),
    JSON.parse(body),
  )
})

t.test('a relaxed worker has the state of one moment, and loses few turns', async (t) => {
  const worker = app.worker('relaxed')
  const count = async () => Number(await worker.run((self) => self.add('twin') && self.add()))
  let acknowledged = 0
  let isOver = false
  const client = async (): Promise<void> => {
    while (!isOver) acknowledged = Math.max(acknowledged, await count().catch(() => 0))
  }
  let counting: Promise<void> | undefined
  await crash(() => {
    counting = client()
    return until('it has counted', () => acknowledged > 50)
  }).finally(() => (isOver = true))
  await counting
  const { n, twin } = (await worker.state()) as Record<string, number>
  t.equal(n, twin)
  t.ok(acknowledged - n! <= 1_000)
})

t.test('the next owner of a large database has all rows, and goes on erasing', async (t) => {
  const worker = app.worker('bank')
  const sql = (text: string) => worker.run((self, text) => self.sql.exec(text).toArray(), text)
  // No random rows: where SQLite moves them, it may leave copies, which the manual says are not erased.
  await sql(`WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < 30000)
    INSERT INTO customers SELECT i, iif(i % 100, printf('%0200d', i), 'Ash Lane ' || i) FROM n`)
  await crash(() => sql('DELETE FROM customers WHERE id % 100 = 0'))
  const check = 'SELECT count(*) n, (SELECT * FROM pragma_integrity_check) ok FROM customers'
  t.same(await sql(check), [{ n: 29_700, ok: 'ok' }])
  await until('erased', async () => {
    const saved = await fetch(`${app.cluster.adminUrl('n1')}/api/workers/${worker.path}/checkpoint`)
    const bytes = Buffer.from(await saved.arrayBuffer())
    return saved.ok && !bytes.includes('Ash Lane 30000') && !bytes.includes('Ash Lane 100')
  })
})

for (const name of ['durable', 'configured']) {
  t.test(`${name}: each message of durable sessions counts once, in order`, async (t) => {
    const room = app.worker(name)
    const guests = [await room.connect(), await room.connect(), await room.connect()]
    guests[0]!.say((_, __, socket) => socket.setTags(['first']))
    if (name === 'durable') await room.move()
    let sent = 0
    let talking: NodeJS.Timeout | undefined
    await crash(() => {
      talking = setInterval(() => {
        for (const [i, guest] of guests.entries()) guest.say(`${i} ${sent}`)
        sent++
      }, 50)
      return guests[0]!.hears(20)
    }).finally(() => clearInterval(talking))
    const heard = await guests[0]!.hears(3 * sent)
    t.same(
      heard.map((line) => Number.parseInt(line, 10)),
      heard.map((_, i) => i + 1),
    )
    for (const [i, guest] of guests.entries()) {
      t.same(await guest.hears(3 * sent), heard)
      const own = heard.flatMap((line) => line.split(`:${i} `)[1] ?? [])
      t.same(
        own,
        Array.from({ length: sent }, (_, n) => `${n}`),
      )
    }
    t.equal(await room.run((self) => self.webSockets.tagged('first').size), 1)
  })
}

t.test('an interleaving event that has changed something is not repeated', async (t) => {
  const room = app.worker('interleaving')
  const guest = await room.connect()
  guest.say(async (self) => {
    self.tell(`begun ${self.add()}`)
    await forever()
  })
  guest.say('a')
  await guest.hears(2)
  await crash()
  guest.say('b')
  t.same(await guest.hears(3), ['begun 1', '1:a', '2:b'])
  t.same(await room.state(), { n: 1, said: 2 })
})

t.test('sessions that are not durable end with 1012', async (t) => {
  const guest = await app.worker('plain').connect()
  await crash()
  t.equal((await guest.closed)[0], 1012)
})

t.test('a request that was running is in doubt, and has changed nothing', async (t) => {
  const worker = app.worker('plain')
  let lost: Promise<unknown> | undefined
  await crash(() => {
    lost = worker.ask((self) => self.add() && wait('running'))
    return app.noted('running')
  })
  t.match(await lost, { status: 502, code: 'ARIES_E_OUTCOME_UNKNOWN' })
  t.same(await worker.state(), {})
})

t.test('a class that gives up durable sessions keeps nothing of them', async () => {
  const room = app.worker('former')
  const guest = await room.connect()
  guest.say('a')
  await room.shows('sections', 2)
  await crash(async () => app.open('changed'))
  await room.state()
  await room.shows('sections', 1)
})
