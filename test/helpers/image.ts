/**
 * Builds the image of a Dockerfile without a container engine, and runs it: each stage is a copy of
 * a small Debian with Node, and each command runs in a chroot. Needs root and debootstrap.
 */
import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import {
  cpSync,
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  symlinkSync,
} from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join, matchesGlob, relative, resolve } from 'node:path'
import { leash } from './leash.ts'

const MIRROR = 'http://deb.debian.org/debian'
const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
/** Certificates that npm needs on this machine to reach its registry. */
const { NODE_EXTRA_CA_CERTS: AUTHORITIES } = process.env
/** The user that the images of Node have. */
const USER = { name: 'node', id: 1_000 }

/** What a container gets of the system. `$1`: its root. */
const SYSTEM = ['mount -t proc proc "$1/proc"', 'mount --rbind /dev "$1/dev"']
/** Runs the other arguments in the folder `$2` of the root. */
const IN_ROOT = [
  'root=$1 folder=$2',
  'shift 2',
  `exec chroot $user "$root" /bin/sh -c 'cd "$0" && exec "$@"' "$folder" "$@"`,
]
const UNSHARE = ['--mount', '--pid', '--fork', '--kill-child', 'sh', '-e', '-c']

export interface Image {
  readonly root: string
  env: Readonly<Record<string, string>>
  folder: string
  user: string
  volumes: readonly string[]
  entrypoint: readonly string[]
  health: readonly string[]
}

export interface Mounts {
  /** By folder in the container. */
  readonly writable: Readonly<Record<string, string>>
  readonly readable: Readonly<Record<string, string>>
}

/** Debian with the Node that runs this and its npm. It is made once, and kept for later runs. */
export function baseRoot(): string {
  const root = join(tmpdir(), `aries-base-image-${process.version}`)
  if (existsSync(root)) return root
  const making = mkdtempSync(`${root}-`)
  execFileSync(
    'debootstrap',
    ['--variant=minbase', '--include=libatomic1,tini', 'bookworm', making, MIRROR],
    {
      stdio: 'ignore',
    },
  )
  const npm = dirname(dirname(realpathSync(execFileSync('which', ['npm']).toString().trim())))
  cpSync(process.execPath, join(making, 'usr/local/bin/node'))
  cpSync(npm, join(making, 'usr/local/lib/node_modules/npm'), { recursive: true })
  symlinkSync('../lib/node_modules/npm/bin/npm-cli.js', join(making, 'usr/local/bin/npm'))
  const user = ['--create-home', '--uid', `${USER.id}`, '--user-group', USER.name]
  execFileSync('chroot', [making, '/usr/sbin/useradd', ...user])
  renameSync(making, root)
  return root
}

/** Builds the last stage of `Dockerfile` in the folder `context`. Its files are below `folder`. */
export function buildImage(context: string, folder: string): Image {
  const base = baseRoot()
  const stages = new Map<string, Image>()
  let image: Image | undefined
  for (const [instruction, text] of instructionsOf(
    readFileSync(join(context, 'Dockerfile'), 'utf8'),
  )) {
    if (instruction === 'FROM') {
      const name = / AS (\S+)$/i.exec(text)?.[1] ?? `stage${stages.size}`
      image = newStage(base, join(folder, name))
      stages.set(name, image)
    } else apply(image!, instruction, text, { context, stages })
  }
  return image!
}

function newStage(base: string, root: string): Image {
  execFileSync('cp', ['--archive', base, root])
  cpSync('/etc/resolv.conf', join(root, 'etc/resolv.conf'))
  if (AUTHORITIES) cpSync(AUTHORITIES, join(root, AUTHORITIES))
  const env = { PATH }
  return { root, env, folder: '/', user: 'root', volumes: [], entrypoint: [], health: [] }
}

function instructionsOf(dockerfile: string): [instruction: string, text: string][] {
  const lines = dockerfile.replace(/^#.*\n/gm, '').replace(/\\\n/g, ' ')
  return Array.from(lines.matchAll(/^([A-Z]+) +(.+)$/gm), ([, instruction, text]) => [
    instruction!,
    text!.trim(),
  ])
}

function apply(
  image: Image,
  instruction: string,
  text: string,
  sources: { readonly context: string; readonly stages: ReadonlyMap<string, Image> },
): void {
  if (instruction === 'RUN') run(image, text)
  else if (instruction === 'COPY') copy(image, text.split(/ +/), sources)
  else if (instruction === 'USER') image.user = text
  else if (instruction === 'VOLUME') image.volumes = [...image.volumes, text]
  else if (instruction === 'ENTRYPOINT') image.entrypoint = JSON.parse(text) as string[]
  else if (instruction === 'HEALTHCHECK') {
    image.health = JSON.parse(text.slice(text.indexOf('CMD ') + 4)) as string[]
  } else if (instruction === 'WORKDIR') {
    image.folder = text
    mkdirSync(join(image.root, text), { recursive: true })
  } else if (instruction === 'ENV') {
    const added = text.split(/ +/).map((each): [string, string] => {
      const [name, value] = each.split('=') as [string, string]
      return [name, value.replace(/\$(\w+)/g, (_, known: string) => image.env[known] ?? '')]
    })
    image.env = { ...image.env, ...Object.fromEntries(added) }
  } else if (instruction !== 'CMD') throw new Error(`unknown instruction ${instruction} ${text}`)
}

function run({ root, folder, env }: Image, command: string): void {
  const script = [...SYSTEM, ...IN_ROOT].join('\n')
  execFileSync('unshare', [...UNSHARE, script, 'sh', root, folder, '/bin/sh', '-c', command], {
    env: { ...env, HOME: '/root', ...(AUTHORITIES && { NODE_EXTRA_CA_CERTS: AUTHORITIES }) },
    stdio: ['ignore', 'ignore', 'pipe'],
  })
}

/** Sources of the context are patterns, without what `.dockerignore` has. */
function copy(
  { root, folder }: Image,
  words: readonly string[],
  { context, stages }: { readonly context: string; readonly stages: ReadonlyMap<string, Image> },
): void {
  const stage = /^--from=(.+)$/.exec(words[0]!)?.[1]
  const names = words.slice(stage === undefined ? 0 : 1, -1)
  const to = join(root, resolve(folder, words.at(-1)!))
  if (stage !== undefined) {
    for (const name of names) {
      execFileSync('cp', [
        '--archive',
        '--no-target-directory',
        join(stages.get(stage)!.root, name),
        to,
      ])
    }
    return
  }
  const ignored = readFileSync(join(context, '.dockerignore'), 'utf8')
    .split('\n')
    .filter((line) => line !== '' && !line.startsWith('#'))
  const filter = (file: string): boolean =>
    !ignored.some((pattern) => matchesGlob(relative(context, file), pattern))
  const found = names.flatMap((each) => (each === '.' ? each : globSync(each, { cwd: context })))
  for (const name of found) {
    const target = name === '.' ? to : join(to, basename(name))
    cpSync(join(context, name), target, { recursive: true, filter })
  }
}

/**
 * Runs a command in the image as its user, with a read-only file system and a `/tmp` of its own.
 * The process that it returns has the command as its only child.
 */
export function startIn(
  { root, folder, env, user }: Image,
  command: readonly string[],
  { writable, readable }: Mounts,
  variables: Readonly<Record<string, string>> = {},
): ChildProcess {
  const bind = ([inside, outside]: [string, string]): string => {
    mkdirSync(join(root, inside), { recursive: true })
    return `mount --bind "${outside}" "$1${inside}"`
  }
  const readOnly = (path: string): string => `mount -o remount,bind,ro "${path}"`
  const script = [
    'mount --bind "$1" "$1"',
    readOnly('$1'),
    ...SYSTEM,
    'mount -t tmpfs -o mode=1777 tmpfs "$1/tmp"',
    ...Object.entries(writable).map(bind),
    ...Object.entries(readable).flatMap((each) => [bind(each), readOnly(`$1${each[0]}`)]),
    `user=--userspec=${user}:${user}`,
    ...IN_ROOT,
  ].join('\n')
  const child = spawn('unshare', [...UNSHARE, script, 'sh', root, folder, ...command], {
    env: { ...env, HOME: `/home/${user}`, ...variables },
    stdio: ['ignore', 'inherit', 'inherit'],
  })
  leash(child)
  return child
}
