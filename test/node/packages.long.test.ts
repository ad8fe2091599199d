/**
 * What each kind of process and thread loads before it serves. A hundred modules take a tenth of a
 * second of CPU, at the moment when a cluster waits for a node that comes back: a package that turns up
 * here was imported by one line somewhere, and is better loaded when it is needed.
 */
import { execFile } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import t from 'tap'

const TELL = fileURLToPath(new URL('../helpers/fixtures/tell-packages.ts', import.meta.url))
/** pino, and what comes with it. */
const LOG = [
  '@pinojs/redact',
  'atomic-sleep',
  'on-exit-leak-free',
  'pino',
  'pino-std-serializers',
  'quick-format-unescaped',
  'safe-stable-stringify',
  'sonic-boom',
  'thread-stream',
]
const MSGPACK = ['detect-libc', 'msgpackr', 'msgpackr-extract', 'node-gyp-build-optional-packages']
/** All of them read files of users. The build keeps only its decoder. */
const TEXT = '@exodus/bytes'

const WANTED: Readonly<Record<string, readonly string[]>> = {
  // croner is one module, and gives the due times of scheduled commands.
  'node/run-node.ts': [TEXT, 'croner'],
  'front/run-front.ts': [TEXT, ...LOG],
  'front/shards/shard.ts': [TEXT, ...LOG, ...MSGPACK, 'ws'],
  'gossip/gossip.ts': [],
  'host/host.ts': [TEXT, ...MSGPACK, 'croner', 'undici'],
}

for (const [file, packages] of Object.entries(WANTED)) {
  t.test(file, async (t) => {
    const url = new URL(`../../src/${file}`, import.meta.url).href
    const { stdout } = await promisify(execFile)(process.execPath, [TELL, url])
    t.same(JSON.parse(stdout), [...packages].sort())
  })
}
