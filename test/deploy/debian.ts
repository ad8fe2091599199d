/** A Debian that boots with systemd in `systemd-nspawn`. It has a root file system and a network of its own. */
import { type ChildProcess, execFile, execFileSync, spawn, spawnSync } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import { existsSync, mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import type { Outcome } from '../helpers/aries.ts'
import { signalTree } from '../helpers/exit.ts'
import { leash } from '../helpers/leash.ts'
import { until } from '../helpers/until.ts'

const CONTROL = readFileSync(join(import.meta.dirname, '../../packaging/debian/control'), 'utf8')
/** `apt-get` installs these packages with Aries, and a Debian without a network cannot fetch them. */
const RECOMMENDED = /^Recommends: (.*)$/m.exec(CONTROL)![1]!.replaceAll(',', '')
/** What a rented server has. */
const BARE = 'openssh-server sudo nftables iproute2 procps ca-certificates'
/** The name of an image begins with its suite. */
const PACKAGES = {
  bookworm: `libatomic1 ${RECOMMENDED} nftables needrestart sudo curl bash-completion zsh`,
  'bookworm-postgres':
    'libatomic1 postgresql-15 pg-auto-failover-cli postgresql-15-auto-failover iputils-ping',
  'bookworm-bare': BARE,
  'trixie-bare': BARE,
  'bookworm-laptop': 'libatomic1 openssh-client git curl ca-certificates',
}
export type Image = keyof typeof PACKAGES
/** Not installed, but in the package source of a bare image, which is a folder of it. */
const AVAILABLE = `libatomic1 ${RECOMMENDED} iputils-ping pg-auto-failover-cli '^postgresql-[0-9]+-auto-failover$'`
const PACKAGES_OF_ALL = 'systemd-sysv dbus openssl'
const CGROUPS = '/sys/fs/cgroup'
const ENV = ['PATH=/usr/sbin:/usr/bin', 'HOME=/root', 'DEBIAN_FRONTEND=noninteractive']
/** As on a new server, apt has no lists yet. */
const LOCAL_SOURCE = `apt-get clean; apt-get update; apt-get install --yes --download-only ${AVAILABLE}
  mkdir /srv/packages; cd /srv/packages
  for file in /var/cache/apt/archives/*.deb; do
    name=$(dpkg-deb --field $file Package).deb; mv $file $name; dpkg-deb --field $name
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' $name $(stat -c %s $name) "$(sha256sum $name)"
  done > Packages
  echo 'deb [trusted=yes] copy:/srv/packages ./' > /etc/apt/sources.list; rm -r /var/lib/apt/lists/*`

interface DebianInit {
  readonly image?: Image
  /** A process whose network namespace the Debian uses. Without it, the Debian has only loopback. */
  readonly networkOfPid?: number
  /** Files and folders of this machine that the Debian can read, by their paths in the Debian. */
  readonly mounts?: Readonly<Record<string, string>>
  /** Mounts the image below an empty layer, which is quicker than a copy. The caller has a mount namespace of its own. */
  readonly isLayered?: boolean
}

export function whyNoDebian(): string | undefined {
  if (process.getuid?.() !== 0) return 'needs root'
  return ['debootstrap', 'systemd-nspawn'].some((tool) => spawnSync(tool, ['--version']).error)
    ? 'needs `apt-get install debootstrap systemd-container`'
    : undefined
}

/** Returns the root file system of the image. It is made once, and kept for later runs with the same packages. */
export function prepareImage(image: Image): string {
  const packages = `${PACKAGES_OF_ALL} ${PACKAGES[image]}`.replaceAll(' ', ',')
  const finish = image.endsWith('-bare') ? LOCAL_SOURCE : ''
  const id = hash('sha1', packages + finish).slice(0, 8)
  const root = join(tmpdir(), `aries-debian-${image}-${id}`)
  if (existsSync(root)) return root
  const draft = mkdtempSync(`${root}-`)
  try {
    const options = ['--variant=minbase', `--include=${packages}`]
    execFileSync('debootstrap', [...options, image.split('-')[0]!, join(draft, 'root')])
    execFileSync('chroot', [join(draft, 'root'), 'env', '-i', ...ENV, 'sh', '-ec', finish])
    renameSync(join(draft, 'root'), root)
  } finally {
    rmSync(draft, { recursive: true, force: true })
  }
  return root
}

export class Debian {
  readonly root: string
  /** Then a boot does not wait for its services, because a node without its store never finishes its start. */
  lacksStore = false
  /** Without systemd on this machine, nspawn stays in the cgroup in which it starts, so it gets one of its own. */
  readonly #cgroups: readonly string[]
  readonly #options: readonly string[]
  readonly #networkOfPid: number | undefined
  #nspawn: ChildProcess | undefined
  #cables = 0

  /** `root` must not exist. */
  constructor(root: string, init: DebianInit = {}) {
    const { image = 'bookworm', networkOfPid, mounts = {}, isLayered } = init
    this.root = root
    this.#networkOfPid = networkOfPid
    if (isLayered) {
      for (const suffix of ['', '.upper', '.work']) mkdirSync(root + suffix, { mode: 0o755 })
      const layers = `lowerdir=${prepareImage(image)},upperdir=${root}.upper,workdir=${root}.work`
      // What it writes survives its power cut in any case, because the kernel goes on. So it need not wait for the disk.
      execFileSync('mount', ['-t', 'overlay', '-o', `${layers},volatile`, 'overlay', root])
    } else execFileSync('cp', ['-a', prepareImage(image), root])
    this.#options = [
      '--capability=CAP_NET_ADMIN',
      ...Object.entries(mounts).map(([inside, outside]) => `--bind-ro=${outside}:${inside}`),
    ]
    const trees = existsSync(join(CGROUPS, 'cgroup.controllers')) ? ['.'] : ['systemd', 'unified']
    this.#cgroups = existsSync('/run/systemd/system')
      ? []
      : trees.map((tree) => join(CGROUPS, tree, `aries-test-${process.pid}-${basename(root)}`))
  }

  /** The pid of its systemd, as this machine sees it. */
  get #init(): string {
    const { pid } = this.#nspawn!
    return readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').trim()
  }

  async boot(networkOfPid = this.#networkOfPid): Promise<void> {
    for (const group of this.#cgroups) mkdirSync(group)
    const enter = this.#cgroups.map((group) => `echo $$ > ${group}/cgroup.procs`)
    // nspawn keeps its locks and mounts in /run.
    const script = [...enter, ...(enter.length > 0 ? ['mount -t tmpfs run /run'] : []), 'exec "$@"']
    const nspawn = [
      ['systemd-nspawn', '--boot', '--directory', this.root, '--register=no', ...this.#options],
      ['--link-journal=no', '--resolv-conf=off', '--console=passive', '--quiet'],
      networkOfPid ? `--network-namespace-path=/proc/${networkOfPid}/ns/net` : '--private-network',
      enter.length > 0 ? ['--keep-unit'] : [],
    ].flat()
    this.#nspawn = spawn('unshare', ['--mount', 'sh', '-ec', script.join('\n'), 'sh', ...nspawn], {
      stdio: ['ignore', 'ignore', 'inherit'],
    })
    leash(this.#nspawn)
    const hasBooted = async (): Promise<boolean> => {
      // Until nspawn has changed the root of its child, a command would run on this machine's files.
      if (readFileSync(`/proc/${this.#init}/comm`, 'utf8') !== 'systemd\n') return false
      const state = (await this.try('systemctl is-system-running')).stdout.trim()
      return ['running', 'degraded'].includes(state) || (this.lacksStore && state === 'starting')
    }
    await until('Debian has booted', hasBooted, 180_000)
  }

  /** Shuts down in order. */
  async halt(): Promise<void> {
    const nspawn = this.#nspawn
    if (nspawn?.kill()) await once(nspawn, 'exit')
    const groups = this.#cgroups.filter((group) => existsSync(group))
    if (groups.length > 0) execFileSync('find', [...groups, '-depth', '-type', 'd', '-delete'])
  }

  /** Ends all processes at once. */
  async cutPower(): Promise<void> {
    const init = Number(this.#init)
    signalTree(init, 'SIGSTOP')
    // The kernel ends all processes of a PID namespace with the first, and nspawn waits for that.
    process.kill(init, 'SIGKILL')
    await once(this.#nspawn!, 'exit')
    await this.halt()
  }

  /** The arguments with which `nsenter` runs the script that follows them, until the next boot. */
  get entry(): string[] {
    const namespaces = ['--mount', '--uts', '--ipc', '--net', '--pid', '--root', '--wd']
    return ['--target', this.#init, ...namespaces, 'env', '-i', ...ENV, 'bash', '-ec']
  }

  /** Functions for bash with which the `ssh` and `scp` of a guide reach this Debian, until the next boot. */
  get standIns(): string {
    return `ssh() { shift; nsenter ${this.entry.join(' ')} "$*"; }
      scp() { to=\${!#}; for file in "\${@:1:$#-1}"; do ssh - "cat > \${to#*:}\${file##*/}" < "$file"; done; }`
  }

  /** Runs a script as root, until its first command that fails. */
  try(script: string): Promise<Outcome> {
    const args = [...this.entry, script]
    return new Promise((resolve) => {
      const child = execFile('nsenter', args, (_error, stdout, stderr) =>
        resolve({ code: child.exitCode, stdout, stderr }),
      )
      child.stdin!.end()
    })
  }

  /** Resolves with the output of a script. Rejects if it fails. */
  async run(script: string): Promise<string> {
    const { code, stdout, stderr } = await this.try(script)
    if (code === 0) return stdout.trim()
    const log = await this.try('journalctl --no-pager --lines 30')
    throw new Error(`${script}: exit code ${code}\n${stdout}${stderr}\n${log.stdout}`)
  }

  /** Whether another machine, on a cable that exists for this call, can connect to the port. */
  isReachedAt(port: number): boolean {
    const n = ++this.#cables
    const script = `ip link add own type veth peer name cable${n} netns ${this.#init}
      nsenter --target ${this.#init} --net sh -ec 'ip address add 10.77.${n}.1/24 dev cable${n}; ip link set cable${n} up'
      ip address add 10.77.${n}.2/24 dev own; ip link set own up
      timeout 4 bash -c '</dev/tcp/10.77.${n}.1/${port}' && echo reached || true`
    return execFileSync('unshare', ['--net', 'sh', '-ec', script]).includes('reached')
  }

  /** Starts a module of this machine in the network of the Debian, which has no Node. */
  startNode(file: string, ...args: string[]): ChildProcess {
    const command = ['--target', this.#init, '--net', process.execPath, file, ...args]
    const child = spawn('nsenter', command, {
      env: {},
      stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
    })
    leash(child)
    return child
  }
}
