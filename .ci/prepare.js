// What npm runs (`prepare`) after `npm ci` in this folder, and before others use it: for a package, an install from
// git, and one from the folder itself, which npm makes a link to. Any Node can read it.
// A package lacks this file, so package.json checks for it: npm also prepares a global package that a project links to.
import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath } from 'node:url'

const {
  npm_command: command = '',
  npm_config_local_prefix: project,
  npm_execpath: npm,
} = process.env
const require = createRequire(import.meta.url)
const BUILD = fileURLToPath(new URL('./build.js', import.meta.url))

function run(...args) {
  execFileSync(process.execPath, args, { stdio: ['ignore', 2, 2] })
}

/** npm hides what the scripts of a dependency print, so this writes to the terminal itself. */
function showStep(words) {
  try {
    writeFileSync('/dev/tty', `\r\x1b[Karies: ${words}\n`, { flag: 'r+' })
  } catch {
    // There is no terminal.
  }
}

function isInstalled() {
  try {
    return require.resolve('esbuild') !== undefined
  } catch {
    return false
  }
}

const isForOthers = /^(pack|publish|run)/.test(command) || project !== process.cwd()
// cmd.exe fails at these scripts before Aries could explain.
if (!isForOthers && process.platform === 'win32') {
  console.error('aries: `npm start` and `npm test` do not run on Windows; use WSL 2')
}
// npm installs what a package needs, but not what a folder needs that it links to.
if (isForOthers && !isInstalled()) {
  showStep('installing what its build needs')
  run(npm, 'ci', '--include=dev', '--no-global')
}
// An install without development packages runs the sources. For an install from git, npm installs them in this folder,
// and then prepares it once more to pack it.
const isPackedNext = process.env._PACOTE_NO_PREPARE_ !== undefined
if (isForOthers) {
  showStep('building')
  run(BUILD, '--types')
} else if (isPackedNext) showStep('npm has installed what its build needs')
else if (isInstalled()) run(BUILD)
