/** Posts to the server outside the cluster, which has the queue and hears the clock. */
export async function call(path, body = '') {
  const options = { method: 'POST', body, signal: AbortSignal.timeout(3_000) }
  return (await fetch(process.env.UPSTREAM + path, options)).text()
}
