/** The steps of `npm run test:push` in which hapi runs as a command under the shipped units. */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import type { Test } from 'tap'
import type { Member } from '../../contract/commands/site.ts'
import type { Outcome } from '../../helpers/aries.ts'
import { until } from '../../helpers/until.ts'
import { writeFiles } from '../../helpers/write-files.ts'
import type { Debian } from '../debian.ts'
import { copyVersion, type Version } from './programs.ts'
import { Visitors } from './visitors.ts'

const PATIENCE_MS = 180_000

interface Stage {
  readonly project: string
  /** A configuration that ends with its routes. */
  readonly config: string
  readonly url: string
  /** The machine of the node `n3`, which has no front. */
  readonly third: Debian
  readonly run: (...args: string[]) => Promise<Outcome>
  readonly step: (name: string, act: (t: Test) => Promise<void>) => Promise<void>
}

export async function playCommand({ project, config, url, third, run, step }: Stage) {
  const push = (command: string, version: Version, ...flags: string[]): Promise<Outcome> => {
    mkdirSync(join(project, 'pay'), { recursive: true })
    copyVersion('hapi', version, join(project, 'pay'))
    writeFiles(project, { 'config/aries.yaml': `${config}  - { path: /*, command: ${command} }\n` })
    return run('push', ...flags)
  }
  const unit = (property: string): Promise<string> =>
    third.run(`systemctl show --value --property ${property} aries-node@n3`)
  /** The pid of a ready and measured copy of `n3`. */
  const copyAfter = async (before = 0): Promise<number> => {
    let pid = 0
    const isThere = async (): Promise<boolean> => {
      const { status }: { status: Member[] } = JSON.parse((await run('status', '--json')).stdout)
      const [copy, other] = status.find(({ id }) => id === 'n3')!.copies!
      pid = copy!.pid
      return !other && pid !== before && copy!.state === 'ready' && 'memoryBytes' in copy!
    }
    await until('n3 has a new copy', isThere, PATIENCE_MS)
    return pid
  }

  await step('a command needs a program that the machines have', async (t) => {
    const manifest = { type: 'module', scripts: { start: 'node pay/server.js' } }
    writeFiles(project, { 'package.json': JSON.stringify(manifest) })
    const { code, stderr } = await push('pnpm start', 'one')
    t.equal(code, 1)
    t.match(stderr, /n3.*the program pnpm is neither.*write the line of the script itself/s)
    t.comment(stderr)
  })

  await step('a command goes through a push, a rollback and restarts of a unit', async (t) => {
    t.match(await push('npm start', 'one', '--trial', '0'), { code: 0 }, 'the package has npm')
    const visitors = new Visitors(url, '/slow')
    t.teardown(() => visitors.stop())
    t.match(await push('node pay/server.js', 'two', '--trial', '8s'), { code: 0 })
    t.equal(await (await fetch(url)).text(), 'Hello two')
    t.match(await run('rollback'), { code: 0 })
    t.equal(await (await fetch(url)).text(), 'Hello one')
    let pid = await copyAfter()
    for (const verb of ['reload', 'restart']) {
      await third.run(`systemctl ${verb} aries-node@n3`)
      pid = await copyAfter(pid)
    }
    await visitors.stop()
    t.same(visitors.take(), [], `none of ${visitors.requests} requests has failed`)
    t.notMatch(await third.run('journalctl --unit aries-node@n3'), /Killing process|left-over/)
  })

  await step('a copy is confined by the unit, and ends alone', async (t) => {
    const pid = await copyAfter()
    t.equal(await third.run(`stat --format %U /proc/${pid}`), 'aries')
    t.match(await third.run(`cat /proc/${pid}/cgroup`), 'aries-node@n3.service')
    t.match(await third.run(`cat /proc/${pid}/status`), /^NoNewPrivs:\s1$.*^Seccomp:\s2$/ms)
    const names = await third.run(
      `cut --zero-terminated --delimiter = --fields 1 /proc/${pid}/environ`,
    )
    t.match(names, 'PORT')
    t.notMatch(names, /ARIES_CLUSTER_KEY|PGPASSWORD|NOTIFY_/)
    const mayWrite = async (folder: string): Promise<boolean> => {
      const asCopy = `nsenter --target ${pid} --mount --wd setpriv --reuid aries --regid aries --clear-groups`
      return (await third.try(`${asCopy} test -w ${folder}`)).code === 0
    }
    t.same(await Promise.all(['.', '/var/lib/aries', '/tmp'].map(mayWrite)), [false, true, true])
    // The machines have no memory controller, so the test does what the kernel would do.
    t.equal(await unit('OOMPolicy'), 'continue')
    const main = await unit('MainPID')
    t.equal(await third.run(`cat /proc/${pid}/oom_score_adj`), '1000')
    await third.run(`kill -KILL -- -${pid}`)
    const next = await copyAfter(pid)
    t.equal(await unit('MainPID'), main, 'the node goes on')
    await third.run(`kill -KILL ${main}`)
    await copyAfter(next)
    t.not((await third.try(`kill -0 -- -${next}`)).code, 0, 'a killed node leaves no copy')
  })
}
