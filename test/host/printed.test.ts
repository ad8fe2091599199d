import { fork } from 'node:child_process'
import { once } from 'node:events'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import t from 'tap'
import type { PrintedLine } from '../../src/wire/printed.ts'

t.test('copies output up to a limit, and passes all of it on', async (t) => {
  const file = fileURLToPath(new URL('./printer.ts', import.meta.url))
  const child = fork(file, { silent: true, execArgv: [] })
  const [[copied], stdout, stderr] = await Promise.all([
    once(child, 'message') as Promise<[PrintedLine[][]]>,
    text(child.stdout!),
    text(child.stderr!),
  ])
  t.equal(stdout.split('\n').length, 3_002)
  t.match(stdout, /^first\nline 0\n[\s\S]*line 2999\n$/)
  t.equal(stderr, `${'x'.repeat(20_000)}\nlast\n`)

  const [first, many, long, last] = copied as [PrintedLine[], ...PrintedLine[][]]
  t.match(first, [{ task: 'printer', stream: 'stdout', text: 'first' }], 'sent at once')
  t.equal(many?.length, 1_001)
  t.match(many?.[999], { text: 'line 999' })
  t.match(many?.[1_000], { text: /^… 2000 more lines were printed too fast/ })
  t.match(long, [{ stream: 'stderr', text: /^x{16384}… 3616 more characters$/ }])
  t.match(last, [{ text: 'last' }], 'sent before the process ends')
})

t.test('a piped output stays the socket that Node has made', async (t) => {
  const file = fileURLToPath(new URL('./socket-printer.ts', import.meta.url))
  const child = fork(file, { silent: true, execArgv: [] })
  const copied: unknown[] = []
  child.on('message', (texts) => copied.push(texts))
  const [stdout, [code]] = await Promise.all([text(child.stdout!), once(child, 'close')])
  t.strictSame([stdout, code, copied], ['early\ntrue\nlast\n', 0, [['true']]])
})
