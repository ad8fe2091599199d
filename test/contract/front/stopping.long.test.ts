/** A front that waits for responses keeps serving, shows what it waits for, and obeys a deadline. */
import type { ServerResponse } from 'node:http'
import { text } from 'node:stream/consumers'
import t, { type Test } from 'tap'
import { aries, startAries } from '../../helpers/aries.ts'
import { ask, open } from '../../helpers/ask.ts'
import { type FrontOptions, startFront } from '../../helpers/front.ts'
import { serve } from '../../helpers/servers.ts'
import { until } from '../../helpers/until.ts'

const IN_FLIGHT = 'aries_front_requests_in_flight'

/** No limit of this front ends within the test. */
async function started(t: Test, options?: FrontOptions) {
  const held: ServerResponse[] = []
  const { url } = await serve(t, (_, res) => {
    res.write('begin')
    held.push(res)
  })
  const settings = {
    finishTimeoutMs: '1h',
    front: { handoverTimeoutMs: '1h', bodyIdleTimeoutMs: '1h' },
    routes: [
      { path: '/hello', respond: { body: 'hello' } },
      { path: '/*', upstreams: [url] },
    ],
  }
  const front = await startFront(t, settings, options)
  return {
    front,
    held,
    url,
    settings,
    run: (...args: string[]) => aries([...args, '--admin', front.admin]),
    stream: async () => ({ outcome: text(await open(front.url, '/stream')).catch(() => 'cut') }),
    waits: (responses: string) =>
      until(`the front waits for ${responses}`, async () =>
        (await front.status()).notes.join().includes(`stopping, and waits for ${responses},`),
      ),
  }
}

t.test('the only front serves until the responses from before its stop have ended', async (t) => {
  const { front, held, run, stream, waits } = await started(t, { flags: ['--supervise'] })
  const early = await stream()
  const stopped = front.stop()
  await waits('1 response')
  t.equal((await ask(`http://${front.admin}`, '/readyz')).status, 503)
  t.equal((await front.ask('/hello', { agent: false })).text, 'hello')
  t.match((await run('status')).stdout, /f1: it is stopping.* at most \d+ s more.*--finish-timeout/)
  t.match(await run('restart', 'f1'), { code: 1, stdout: /it is stopping/ })
  const late = await stream()
  held[0]!.end(', end')
  t.same([await early.outcome, await late.outcome, await stopped], ['begin, end', 'cut', 0])
})

t.test('a lowered finishTimeoutMs ends the wait of a stopping front', async (t) => {
  const { front, settings, stream, waits } = await started(t)
  const { outcome } = await stream()
  const stopped = front.stop()
  await waits('1 response')
  await front.reload({ ...settings, finishTimeoutMs: '1s' })
  t.same([await outcome, await stopped], ['cut', 0])
})

t.test('replaced processes', async (t) => {
  const { front, held, url, settings, run, stream, waits } = await started(t)
  const leave = async () => {
    const running = await stream()
    t.equal((await run('restart', 'f1')).code, 0)
    await front.counts({ [IN_FLIGHT]: 1 })
    return running
  }

  await t.test('are listed, and their requests count', async (t) => {
    const { pid } = await front.status()
    const { outcome } = await leave()
    t.match(
      (await run('status')).stdout,
      RegExp(`replaced front ${pid} \\(1 response, \\d+ s left`),
    )
    await front.counts({ aries_front_route_requests_in_flight: 1 })
    const drain = startAries(['drain-upstream', url, '--admin', front.admin])
    await until('the drain waits', () => drain.stderr().includes('1 request in flight'))
    held.pop()!.end(', end')
    t.equal(await outcome, 'begin, end')
    t.equal((await drain.ended).code, 0)
    await front.counts({
      [IN_FLIGHT]: 0,
      'aries_front_requests_total{code="2xx"}': 1,
      aries_front_route_duration_seconds_count: 1,
    })
    await until('it is gone', async () => !(await run('status')).stdout.includes('replaced front'))
    await run('undrain-upstream', url)
    t.match(await front.post('/api/fronts/f1/replaced', { pid: -1 }), { status: 400 })
  })

  await t.test('obey the flag of a later command', async (t) => {
    const [earlier, own] = [await leave(), await stream()]
    t.equal((await run('restart', 'f1', '--finish-timeout', '0')).code, 0)
    t.same([await earlier.outcome, await own.outcome], ['cut', 'cut'])
    await front.counts({ [IN_FLIGHT]: 0 })
  })

  await t.test('obey a lowered setting', async (t) => {
    const limits = { ...settings.front, handoverTimeoutMs: 200, handoverSpreadMs: 1 }
    const change = async (finishTimeoutMs: string) => {
      await front.reload({ ...settings, front: limits, finishTimeoutMs })
    }
    await change('1h')
    const { outcome } = await leave()
    await change('1s')
    t.equal(await outcome, 'cut')
    await change('1h')
    await front.counts({ [IN_FLIGHT]: 0 })
  })

  await t.test('keep a stopping front serving, until the operator ends the wait', async (t) => {
    const { outcome } = await leave()
    const stopped = front.stop()
    await waits('1 response')
    t.equal((await front.ask('/hello', { agent: false })).text, 'hello')
    t.match(await run('drain', 'f1', '--finish-timeout', '0'), {
      code: 0,
      stdout: /f1 has stopped/,
    })
    t.same([await outcome, await stopped], ['cut', 0])
  })
})
