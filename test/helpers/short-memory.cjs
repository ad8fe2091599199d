// Preloaded by `npm run test:short-memory`. Each host reports a heap that is at least three quarters full, so
// its node releases every sleeper, and lets workers sleep early.
const heapMb = /--max-old-space-size=(\d+)/.exec(process.execArgv.join(' '))?.[1]
if (process.send && /host\/main\.[jt]s$/.test(process.argv[1] ?? '')) {
  const send = process.send.bind(process)
  const shortBytes = 0.75 * 0.9 * Number(heapMb) * 2 ** 20
  process.send = (message, ...more) => {
    const stats = message?.type === 'stats' && message.stats
    if (stats) stats.liveHeapBytes = Math.max(stats.liveHeapBytes, shortBytes)
    return send(message, ...more)
  }
}
