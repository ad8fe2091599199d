import type { Task } from 'aries'
import { echo } from './marks.ts'

/** Answers itself, unless it takes a worker. */
const reception: Task = (request, { workers }) =>
  request.headers.has('idempotency-key') || request.headers.has('upgrade')
    ? workers.get('shop', 'k').fetch(request)
    : echo('task', request)
export default reception
