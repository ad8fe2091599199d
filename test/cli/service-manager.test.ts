import { chmodSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import t from 'tap'
import { startAries } from '../helpers/aries.ts'
import { freePorts } from '../helpers/ports.ts'
import { until } from '../helpers/until.ts'

/** The intervals of the member run so many times faster, because it asks only twice a minute. */
const SPEEDUP = 300

t.test('a member asks systemd for more time again and again until it has a release', async (t) => {
  const [gossip, admin] = await freePorts(2)
  const cwd = t.testdir({
    'aries.yaml': 'key: the key of a machine that gets releases\nreleases: { folder: ./var }\n',
    'cluster.yaml': `cluster: site
epoch: 1
fronts: [{ id: f1, host: 127.0.0.1, gossip: ${gossip}, admin: ${admin} }]
`,
    'systemd-notify': '#!/bin/sh\necho "$@" >> told\n',
    'hurry.cjs': `const { setInterval } = globalThis
globalThis.setInterval = (run, ms, ...rest) => setInterval(run, ms / ${SPEEDUP}, ...rest)`,
  })
  chmodSync(join(cwd, 'systemd-notify'), 0o755)
  const env = {
    PATH: cwd,
    NOTIFY_SOCKET: join(cwd, 'notify'),
    NODE_OPTIONS: '--require ./hurry.cjs',
  }
  const member = startAries(['front', '--id', 'f1', '--config', join(cwd, 'aries.yaml')], {
    cwd,
    env,
  })
  const requests = (): string[] =>
    readFileSync(join(cwd, 'told'), 'utf8').match(/^EXTEND.*\n/gm) ?? []
  try {
    await until('systemd is asked three times', () => requests().length >= 3)
  } finally {
    member.kill('SIGTERM')
    await member.ended
  }
  for (const request of requests()) t.match(request, /^EXTEND_TIMEOUT_USEC=[1-9]\d{7,}\n$/)
})
