/** A task that waits, streams and goes on behind its answer: `?do=…`. */
import { threadId } from 'node:worker_threads'
import type { TaskContext } from 'aries'

const here = new Set<() => void>()
const seen: string[] = []
let isOpen = Promise.withResolvers<void>()
let isWarm = false

function compute(cpuMs: number): void {
  const before = process.threadCpuUsage()
  for (;;) {
    const { user, system } = process.threadCpuUsage(before)
    if (user + system >= cpuMs * 1_000) return
  }
}

const manners: Record<
  string,
  (request: Request, query: URLSearchParams, ctx: TaskContext) => Response | Promise<Response>
> = {
  plain: () => new Response('plain'),
  thread: () => Response.json(threadId),
  /** As `meet`, but its first call in a thread computes for `ms`, as one does that compiles code. */
  cold: (request, query, ctx) => {
    if (!isWarm) compute(Number(query.get('ms')))
    isWarm = true
    return manners['meet']!(request, query, ctx)
  },
  computes: (_request, query) => {
    compute(Number(query.get('ms')))
    return Response.json(threadId)
  },
  loops: () => {
    for (;;);
  },
  /** Answers when `count` of them are here at the same time. */
  meet: async (_request, query) => {
    await new Promise<void>((resolve) => {
      here.add(resolve)
      if (here.size < Number(query.get('count'))) return
      for (const leave of here) leave()
      here.clear()
    })
    return new Response('met')
  },
  /** The second piece comes when somebody asks for `open`. */
  stream: () => {
    isOpen = Promise.withResolvers()
    const pieces = async function* () {
      yield new TextEncoder().encode('first ')
      await isOpen.promise
      yield new TextEncoder().encode('second')
    }
    return new Response(ReadableStream.from(pieces()))
  },
  /** Nothing of its body comes before somebody asks for `open`. */
  silent: () => {
    isOpen = Promise.withResolvers()
    const pieces = async function* () {
      await isOpen.promise
      yield new TextEncoder().encode('late')
    }
    return new Response(ReadableStream.from(pieces()))
  },
  open: () => {
    isOpen.resolve()
    return new Response('opened')
  },
  back: (request) => new Response(request.body),
  leaves: async (request) => {
    await new Promise((resolve) => request.signal.addEventListener('abort', resolve))
    seen.push(`${(request.signal.reason as Error).name}`)
    return new Response('nobody reads this')
  },
  later: (_request, query, ctx) => {
    const ms = Number(query.get('ms'))
    ctx.waitUntil(
      new Promise<void>((resolve) => setTimeout(resolve, ms)).then(() => void seen.push('later')),
    )
    return new Response('now')
  },
  /** Begins more work when everything is over. */
  afterwards: (_request, _query, ctx) => {
    setTimeout(() => {
      ctx.waitUntil(Promise.resolve())
      setImmediate(() => void seen.push('afterwards'))
    }, 20)
    return new Response('now')
  },
  seen: () => Response.json(seen.splice(0)),
}

/** As frameworks export it. */
export default {
  fetch(request: Request, _env: unknown, ctx: TaskContext) {
    const query = new URL(request.url).searchParams
    return manners[query.get('do') ?? 'plain']!(request, query, ctx)
  },
}
