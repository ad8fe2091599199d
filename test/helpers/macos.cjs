// Makes Node on Linux behave as on macOS, in a process that preloads this file and in all that it starts.
// `npm test -- --test-arg=--macos` runs the tests so. TCP stays that of Linux, and names of files keep their case.
const { ChildProcess } = require('node:child_process')
const fs = require('node:fs')
const { syncBuiltinESMExports } = require('node:module')
const os = require('node:os')
const { basename } = require('node:path')

const { EADDRNOTAVAIL, EINVAL, EMSGSIZE, ENOTSUP, ETIMEDOUT } = os.constants.errno
/** `sizeof(sun_path)`; Linux has 108. */
const SOCKET_PATH_BYTES_MAX = 104
/** `net.inet.udp.maxdgram` */
const DATAGRAM_BYTES_MAX = 9_216
/** libuv counts only the pages that are empty, and macOS fills nearly all with caches. */
const FREE_BYTES = 64 * 2 ** 20
const LINUX_PATH = /^\/(proc|sys|dev\/full)(\/|$)/
/** macOS has a `script`, but with other flags. */
const LINUX_PROGRAM = /^(ip|nft|nsenter|prlimit|script|setpriv|systemd-.*|taskset|unshare)$/
/** Loopback has only 127.0.0.1. */
const OTHER_LOOPBACK = /^(::ffff:)?127\.(?!0\.0\.1$)/

if (os.type() === 'Linux') {
  imitatePlatform()
  imitateSockets()
  imitateFiles()
  imitateTemporaryFolder()
  imitatePrograms()
  syncBuiltinESMExports()
}

function imitatePlatform() {
  // Packages such as esbuild choose their binary by it, and only that of Linux runs here.
  const isForPackage = () =>
    /node_modules\/(?!aries\/)/.test(String(new Error().stack).split('\n')[3])
  const platform = () => (isForPackage() ? 'linux' : 'darwin')
  Object.defineProperty(process, 'platform', { get: platform })
  Object.assign(os, { platform, type: () => 'Darwin', freemem: () => FREE_BYTES })
  Object.assign(process, { availableMemory: () => FREE_BYTES, constrainedMemory: () => 0 })
}

function imitateSockets() {
  const { TCP, constants } = binding('tcp_wrap')
  const { UDP } = binding('udp_wrap')
  const { Pipe } = binding('pipe_wrap')
  const binds = ['bind', 'bind6']
  refuse(TCP, binds, ENOTSUP, (_host, _port, flags) => flags & constants.UV_TCP_REUSEPORT)
  for (const kind of [TCP, UDP])
    refuse(kind, binds, EADDRNOTAVAIL, (host) => OTHER_LOOPBACK.test(host))
  refuse(TCP, ['connect', 'connect6'], ETIMEDOUT, (_request, host) => OTHER_LOOPBACK.test(host))
  refuse(
    UDP,
    ['send', 'send6'],
    EMSGSIZE,
    (_request, chunks) => Buffer.concat(chunks).length > DATAGRAM_BYTES_MAX,
  )
  const isInvalid = (path) =>
    path.startsWith('\0') || Buffer.byteLength(path) > SOCKET_PATH_BYTES_MAX
  refuse(Pipe, ['bind'], EINVAL, isInvalid)
  refuse(Pipe, ['connect'], EINVAL, (_request, path) => isInvalid(path))
}

function imitateFiles() {
  const hide = ([path, ...rest]) => [LINUX_PATH.test(path) ? `/not-on-macos${path}` : path, ...rest]
  for (const name of 'access exists open readdir readFile readlink stat statfs writeFile'.split(
    ' ',
  )) {
    changeArguments(fs, name, hide)
    changeArguments(fs, `${name}Sync`, hide)
    if (name in fs.promises) changeArguments(fs.promises, name, hide)
  }
  // FSEvents does not tell a watcher that its folder was moved or replaced.
  changeArguments(fs, 'watch', (args) => {
    const listener = args.at(-1)
    if (typeof listener !== 'function') return args
    return args.with(-1, (event, name) => name === basename(args[0]) || listener(event, name))
  })
}

/** Like `/var/folders/…/T`, it has 48 characters and is behind a link. */
function imitateTemporaryFolder() {
  const link = `/tmp/aries-macos-${process.getuid()}-${basename(os.tmpdir())}`.padEnd(48, '-')
  if (!['/tmp', '/dev/shm'].includes(os.tmpdir())) return
  try {
    fs.symlinkSync(os.tmpdir(), link)
  } catch (error) {
    if (error.code !== 'EEXIST') throw error
  }
  process.env.TMPDIR = link
}

function imitatePrograms() {
  const preload = `--require ${JSON.stringify(__filename)}`
  // Tests and Aries give most processes an environment of their own, which would lose this file.
  const change = ([options]) => {
    const given =
      options.envPairs.find((pair) => pair.startsWith('NODE_OPTIONS=')) ?? 'NODE_OPTIONS='
    const others = options.envPairs.filter((pair) => pair !== given)
    const envPairs = [...others, given.includes(preload) ? given : `${given} ${preload}`]
    const file = LINUX_PROGRAM.test(options.file) ? `/not-on-macos/${options.file}` : options.file
    return [{ ...options, file, envPairs }]
  }
  changeArguments(ChildProcess.prototype, 'spawn', change)
  changeArguments(binding('spawn_sync'), 'spawn', change)
}

/** Without the deprecation warning, which tests would find in the output. */
function binding(name) {
  const { emitWarning } = process
  process.emitWarning = () => {}
  const found = process.binding(name)
  process.emitWarning = emitWarning
  return found
}

/** Makes methods of a handle of libuv fail with `errno`. */
function refuse({ prototype }, names, errno, isRefused) {
  for (const name of names) {
    prototype[name] = new Proxy(prototype[name], {
      apply: (method, self, args) => (isRefused(...args) ? -errno : method.apply(self, args)),
    })
  }
}

function changeArguments(owner, name, change) {
  owner[name] = new Proxy(owner[name], {
    apply: (method, self, args) => method.apply(self, change(args)),
  })
}
