/** Computes for `?ms=` of CPU time, however long that takes under a quota. */
export default function compute(request: Request): Response {
  const ms = Number(new URL(request.url).searchParams.get('ms'))
  const before = process.threadCpuUsage()
  const usedMs = (): number => {
    const { user, system } = process.threadCpuUsage(before)
    return (user + system) / 1_000
  }
  while (usedMs() < ms);
  return new Response('done')
}
