/** Entry point of the members of `aries dev`: `front` and `node` without the code of all commands. */
import { parseArgs } from 'node:util'
import { useCloudflarePlatform } from '../members/platform.ts'
import { fail, handleOutputErrors } from '../terminal/output.ts'

useCloudflarePlatform()
handleOutputErrors()
const text = { type: 'string' } as const
const { positionals, values } = parseArgs({
  allowPositionals: true,
  options: { id: text, config: text, map: text },
})
const options = { ...values, id: values.id! }
try {
  if (positionals[0] === 'front') {
    // The thread pool for DNS lookups: see `bin.js`. One user needs fewer threads.
    process.env['UV_THREADPOOL_SIZE'] ??= '8'
    process.exitCode = await (await import('../members/front.ts')).front(options)
  } else process.exitCode = await (await import('../members/node.ts')).node(options)
} catch (thrown) {
  process.exitCode = fail(thrown, false)
}
