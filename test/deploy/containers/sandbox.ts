/**
 * Docker and Kubernetes change the firewall, the cgroups, the mounts and the kernel settings of their machine. So they
 * run in namespaces of their own, without a route out. There, the files and the global settings of the machine are read-only.
 */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs'
import { basename, delimiter, dirname, join } from 'node:path'
import type { Test } from 'tap'
import { leash } from '../../helpers/leash.ts'
import { until } from '../../helpers/until.ts'

const CGROUPS = '/sys/fs/cgroup'
const LOG_LINES = 15
/** The kubelet wants these settings. It finds them in plain files. */
const KUBELET_SETTINGS = {
  'vm/overcommit_memory': 1,
  'vm/panic_on_oom': 0,
  'kernel/panic': 10,
  'kernel/panic_on_oops': 1,
}

/** The cgroup of the sandbox in each hierarchy, below that of this process, and the command that mounts the hierarchy. */
function hierarchies(): { group: string; mount: string }[] {
  const lines = readFileSync('/proc/self/cgroup', 'utf8').trim().split('\n')
  return lines.flatMap((line) => {
    const [, controllers, path] = line.split(':') as [string, string, string]
    const root = join(CGROUPS, controllers.replace('name=', '') || 'unified')
    const options = controllers.startsWith('name=') ? `none,${controllers}` : controllers
    const type = controllers === '' ? 'cgroup2' : `cgroup -o ${options}`
    if (!existsSync(join(root, path))) return []
    const group = join(root, path, `aries-test-${process.pid}`)
    return { group, mount: `mount --mkdir -t ${type} cgroup ${root}` }
  })
}

/** Runs Node in `folder`, the only folder of the machine that it can change. Resolves with its exit code, or null after a signal. */
export async function runInSandbox(
  folder: string,
  args: readonly string[],
): Promise<number | null> {
  const all = hierarchies()
  for (const { group } of all) {
    mkdirSync(group)
    for (const file of ['cpuset.cpus', 'cpuset.mems'].filter((name) =>
      existsSync(join(group, name)),
    ))
      writeFileSync(join(group, file), readFileSync(join(dirname(group), file)))
  }
  for (const name of ['lib', 'log', 'etc', 'etc-work']) mkdirSync(join(folder, name))
  const setUp = [
    'mount --bind "$PWD" "$PWD"',
    'cd "$PWD"',
    'mount -o remount,bind,ro /',
    'mount -t overlay -o "lowerdir=/etc,upperdir=$PWD/etc,workdir=$PWD/etc-work" overlay /etc',
    'mount --bind lib /var/lib',
    'mount --bind log /var/log',
    'mount -t tmpfs tmpfs /run',
    'mkdir -m 1777 "$TMPDIR"',
    'mount --bind /dev/null /dev/kmsg',
    'umount --lazy /sys',
    'mount -t sysfs -o ro sysfs /sys',
    `mount -t tmpfs tmpfs ${CGROUPS}`,
    ...all.map(({ mount }) => mount),
    ...['/proc/sys', '/proc/sys/net'].map((path) => `mount --bind ${path} ${path}`),
    'mount -o remount,bind,ro /proc/sys',
    ...Object.entries(KUBELET_SETTINGS).flatMap(([name, value]) => [
      `echo ${value} > /run/${basename(name)}`,
      `mount --bind /run/${basename(name)} /proc/sys/${name}`,
    ]),
    'mount --make-rshared /',
    'hostname sandbox',
    'rm -f /etc/resolv.conf /etc/hosts',
    'echo nameserver 127.0.0.1 > /etc/resolv.conf',
    'echo 127.0.0.1 localhost sandbox > /etc/hosts',
    'ip link set lo up',
    'exec "$@"',
  ]
  const enter = [...all.map(({ group }) => `echo $$ > ${group}/cgroup.procs`), 'exec "$@"']
  const command = [
    ['-ec', enter.join('\n'), 'sh', 'unshare', '--kill-child', '--mount-proc'],
    ['--net', '--mount', '--pid', '--cgroup', '--uts', '--ipc'],
    ['tini', '--', 'sh', '-ec', setUp.join('\n'), 'sh', process.execPath, ...args],
  ]
  const PATH = [dirname(process.execPath), process.env['PATH']].join(delimiter)
  const env = { PATH, HOME: folder, TMPDIR: '/run/tmp', TAP_TIMEOUT: '3600' }
  const child = spawn('sh', command.flat(), { cwd: folder, env, stdio: ['ignore', 1, 2] })
  // unshare ignores other signals.
  const cancel = (): void => void child.kill('SIGKILL')
  process.on('SIGINT', cancel).on('SIGTERM', cancel)
  leash(child)
  const [code] = (await once(child, 'exit')) as [number | null]
  for (const { group } of all) {
    await until(`${group} is removed`, () => {
      execFileSync('find', [group, '-depth', '-type', 'd', '-delete'], { stdio: 'ignore' })
      return true
    })
  }
  return code
}

/** Starts a server in the sandbox, with which it ends. If the test fails, it shows the end of the log. */
export function startServer(t: Test, program: string, ...args: string[]): void {
  const file = `/var/log/${program}.log`
  const log = openSync(file, 'a')
  spawn(program, args, { stdio: ['ignore', log, log] }).unref()
  t.teardown(() => {
    if (!t.passing()) t.comment(readFileSync(file, 'utf8').split('\n').slice(-LOG_LINES).join('\n'))
  })
}
