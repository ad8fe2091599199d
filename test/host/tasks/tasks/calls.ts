import type { CallError, Task } from 'aries'
import type Ledger from '../../fixtures/ledger.ts'

/** Adds one to the ledger `?to=`, or lists the first workers of a class. */
const calls: Task = async (request, { workers }) => {
  const query = new URL(request.url).searchParams
  const to = query.get('to')
  if (to) return Response.json({ value: await workers.get<Ledger>('ledger', to).call.add(1) })
  const keys = workers.list(query.get('class') ?? 'ledger', { prefix: 'a', limit: 2 })
  return Response.json(await keys.catch(({ code }: CallError) => ({ code })))
}

export default calls
