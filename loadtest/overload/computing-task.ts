import { WORK_MS } from './work.ts'

export default function compute(): Response {
  for (const endMs = performance.now() + WORK_MS; performance.now() < endMs;);
  return new Response('done')
}
