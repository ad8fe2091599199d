import type { CallError, Task } from 'aries'
import type Ledger from '../../fixtures/ledger.ts'

/** Calls a ledger as the query says. */
const calls: Task = async (request, ctx) => {
  const { searchParams } = new URL(request.url)
  const key = searchParams.get('key')
  const ledger = ctx.workers
    .get<Ledger>('ledger', searchParams.get('to') ?? 'a')
    .with(key === null ? {} : { key })
  try {
    switch (searchParams.get('do')) {
      case 'add':
        return Response.json({ value: await ledger.call.add(1) })
      case 'list': {
        const name = searchParams.get('class') ?? 'ledger'
        return Response.json(await ctx.workers.list(name, { prefix: 'a', limit: 2 }))
      }
      case 'stream': {
        const seen: number[] = []
        for await (const { n } of await ledger.call.entries(1e6)) {
          seen.push(n)
          if (n === 5) break
        }
        return Response.json(seen)
      }
      case 'is-over':
        return Response.json((await ledger.call.stream()).isOver)
      case 'keep-stream': {
        const reader = (await ledger.call.entries(1e6)).getReader()
        await reader.read()
        // Blocks its thread, which is ended with the stream open.
        for (let isBlocked = true; isBlocked; ) isBlocked = performance.now() > 0
        return new Response()
      }
      case 'buy': {
        const error = await ledger.call.buy().catch((thrown: unknown) => thrown as CallError)
        const { name, message, code } = error!.cause as Error & { code: string }
        return Response.json({ name, message, code })
      }
      case 'fetch':
        return await ledger.fetch('/x', { method: 'POST', body: 'hello' })
      case 'abort':
        return Response.json(
          await ledger.with({ signal: AbortSignal.timeout(50) }).call.wait(60_000),
        )
      case 'leave': {
        // Nobody waits for it any more when the task has ended.
        void ledger.call.wait(10).catch(() => undefined)
        return new Response('left')
      }
      case 'many': {
        const all = Array.from({ length: 5 }, () => ledger.call.wait(50))
        const ended = await Promise.allSettled(all)
        return Response.json(
          ended.map((one) => (one.status === 'fulfilled' ? 'ok' : (one.reason as CallError).code)),
        )
      }
      default:
        await ledger.call.wait(60_000)
        return new Response('waited')
    }
  } catch (error) {
    const { name, code, message, worker } = error as CallError
    // A built cluster has a class of its own.
    if (name !== 'CallError') return Response.json({ other: name })
    return Response.json({ code, message, worker })
  }
}

export default calls
