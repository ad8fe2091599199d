/** Short requests at a light, steady rate. None waits for the one before, so a pause shows in full. */

const INTERVAL_MS = 100
const TIMEOUT_MS = 60_000
const EXAMPLES_MAX = 3

export interface ShortTally {
  readonly requests: number
  readonly failed: number
  readonly slowestMs: number
  /** The URL and the start of that request, to look it up in the logs. */
  readonly slowest: string
  /** Of the failures. */
  readonly examples: readonly string[]
}

async function fetchWhole(url: string): Promise<void> {
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) })
  const text = await response.text()
  if (!response.ok) throw new Error(`${response.status} ${text}`)
}

/** Asks `urls` in turn, until the returned function is called. */
export function startShortRequests(
  urls: readonly string[],
  request = fetchWhole,
): () => Promise<ShortTally> {
  const failures: string[] = []
  let slowestMs = 0
  let slowest = ''
  const ask = async (url: string): Promise<void> => {
    const beganMs = performance.now()
    try {
      await request(url)
    } catch (error) {
      failures.push(`${url}: ${reasonOf(error)}`)
    }
    const tookMs = performance.now() - beganMs
    if (tookMs <= slowestMs) return
    slowestMs = tookMs
    slowest = `${url} at ${new Date(Date.now() - tookMs).toISOString()}`
  }
  const asked: Promise<void>[] = []
  const timer = setInterval(() => asked.push(ask(urls[asked.length % urls.length]!)), INTERVAL_MS)
  timer.unref()
  return async () => {
    clearInterval(timer)
    await Promise.all(asked)
    const examples = failures.slice(0, EXAMPLES_MAX)
    return { requests: asked.length, failed: failures.length, slowestMs, slowest, examples }
  }
}

/** The errors of `fetch` have their reason in `cause`. */
export function reasonOf(error: unknown): string {
  const { message, cause } = error as Error
  return cause instanceof Error ? `${message} (${cause.message})` : message
}
