import { spawn, spawnSync } from 'node:child_process'
import t from 'tap'
import { cleanEnv, MAIN } from '../../helpers/aries.ts'
import { Operator } from '../../helpers/operator.ts'
import { until } from '../../helpers/until.ts'
import { CLUSTER, LOAD, STATUS, stubAdmin, WORKERS } from './stub-admin.ts'

const members = ['n1', 'n2', 'n3'].map((id, i) => {
  return { ...CLUSTER.members[1]!, id, load: { ...LOAD, cpu: [0.2, 0.1, 0.9][i]! } }
})
const cluster = { ...CLUSTER, members }
const stub = await stubAdmin(t, {
  'GET /api/cluster': cluster,
  'GET /api/status': STATUS,
  'GET /api/workers': WORKERS,
})
const operator = new Operator(stub.address)
const idsIn = (text: string): string | undefined => text.match(/n\d(?= +node)/g)?.join(' ')

t.test('prints both tables once, sorted and filtered, or as JSON', async (t) => {
  const text = await operator.reads('top', '--once', '--sort', 'cpu')
  t.match(text, /^cluster demo: 3 of 3 nodes alive, 6 workers, 0\.0 req\/s, 1\.20 cores used\n/)
  t.equal(idsIn(text), 'n3 n1 n2')
  t.match(text, /\nn1 +node +alive +0\.20\/2\.0 +200 MB\/2\.0 GB +1\.00 ms +- +2 +12 +3\.123 /)
  t.match(text, /\nn1 .* draining\?\[31m\n/, 'nothing steers the terminal')
  t.match(text, /\nn2 .* does not answer\n/)
  t.match(text, /\ncounter\/a%20b%2F%C3%A4 +n2 +5\.0% +12\.3 MB +5\.0 kB +12\.3 /)
  const workers = await operator.reads('top', '--once', '--view', 'workers', '--sort', 'queue')
  t.match(workers, /\nWORKER +NODE .* QUEUE▼ /)
  t.strictSame(await operator.parses('top'), { cluster, statuses: STATUS, workers: WORKERS })
})

// util-linux; it gives a command a terminal of its own and passes keys on to it.
const skip = spawnSync('script', ['--version']).status === 0 ? false : 'there is no script(1)'

t.test('live at a terminal, which it gives back', { skip }, async (t) => {
  const command = `stty rows 20 cols 100; stty -g; '${process.execPath}' '${MAIN}' top & pid=$!; echo "pid $pid"; fg >/dev/null 2>&1; echo "code $?"; stty -g`
  const run = (): { child: ReturnType<typeof spawn>; text: () => string } => {
    const child = spawn(
      'script',
      ['-qec', `bash -mc '${command.replaceAll("'", "'\\''")}'`, '/dev/null'],
      {
        env: cleanEnv({ ARIES_ADMIN: stub.address, TERM: 'xterm' }),
        stdio: ['pipe', 'pipe', 'inherit'],
      },
    )
    let text = ''
    child.stdout!.on('data', (part) => {
      text += part
    })
    return { child, text: () => text }
  }
  const settingsOf = (text: string): string[] => text.match(/^[0-9a-f]+(:[0-9a-f]+)+\r?$/gm) ?? []

  await t.test('ends by a key', async (t) => {
    const { child, text } = run()
    await until('the nodes are shown', () => /n3 +node/.test(text()))
    t.match(text(), '\u001b[?1049h')
    // Sorts by CPU, reverses, and filters with a correction.
    for (const [keys, ids] of [
      ['c', 'n3 n1 n2'],
      ['r', 'n2 n1 n3'],
      ['/qx\u007f\u007fN3\r', 'n3'],
      ['/\u001b', 'n2 n1 n3'],
    ] as const) {
      const from = text().length
      child.stdin!.write(keys)
      const last = () => text().slice(from).split('cluster demo').at(-1)!
      await until(`${keys} shows ${ids}`, () => idsIn(last()) === ids)
    }
    child.stdin!.write('\ts')
    await until('the workers are shown', () => /SESSIONS▼/.test(text()))
    child.stdin!.write('q')
    await until('it has ended', () => /code \d+/.test(text()))
    t.match(text(), /code 0/)
    t.match(text(), '\u001b[?7h\u001b[?25h\u001b[?1049l')
    await until('the settings are told', () => settingsOf(text()).length === 2)
    const [before, after] = settingsOf(text())
    t.equal(after, before, 'the terminal is as it was')
    child.stdin!.end()
  })

  await t.test('ends by a signal', async (t) => {
    const { child, text } = run()
    await until('the nodes are shown', () => /n3 +node/.test(text()))
    process.kill(Number(/pid (\d+)/.exec(text())![1]), 'SIGTERM')
    await until('the settings are told', () => settingsOf(text()).length === 2)
    t.match(text(), '\u001b[?25h\u001b[?1049l')
    const [before, after] = settingsOf(text())
    t.equal(after, before, 'the terminal is as it was')
    child.stdin!.end()
  })
})
