import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import t from 'tap'

const skip =
  process.platform === 'linux' && process.getuid?.() === 0 ? false : 'needs root on Linux'

t.test('a full disk: the turn is undone, and the host goes on', { skip }, async (t) => {
  const fill = fileURLToPath(new URL('./fill-disk.ts', import.meta.url))
  const command = 'mount -t tmpfs -o size=3m none "$0" && TMPDIR="$0" exec "$1" "$2"'
  const run = ['--mount', 'sh', '-c', command, t.testdir(), process.execPath, fill]
  const { stdout } = await promisify(execFile)('unshare', run)
  t.same(JSON.parse(stdout), {
    first: 'ARIES_E_DATABASE_FILE',
    next: [{ n: 1 }],
    checkpoint: 'the folder: ENOSPC: no space left on device, write',
    small: 'no error',
    larger: 'ARIES_E_DATABASE_FILE',
  })
})
