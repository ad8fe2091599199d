/** The .deb: the payload in /usr/lib/aries, and what makes it a service. */
import { cpSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ARIES, type Payload } from './payload.ts'
import { ROOT, run } from './run.ts'
import { units } from './units.ts'

const DEBIAN_ARCHITECTURES = { x64: 'amd64', arm64: 'arm64' }
const COMPLETIONS = {
  bash: 'usr/share/bash-completion/completions/aries',
  fish: 'usr/share/fish/vendor_completions.d/aries.fish',
}
/** zsh runs this file as the completion function. The script of `aries completion zsh` is for `source`. */
const ZSH_COMPLETION = 'usr/share/zsh/vendor-completions/_aries'
/** The source of each file that an operator may edit. dpkg keeps such changes. */
const CONFFILES = {
  '/etc/aries/aries.yaml': 'packaging/debian/aries.yaml',
  '/etc/logrotate.d/aries': 'config/deploy/logrotate',
  '/etc/needrestart/conf.d/aries.conf': 'packaging/debian/needrestart.conf',
}

const read = (...path: string[]): string => readFileSync(join(...path), 'utf8')

/** Resolves with the path of the package in `work`. */
export async function buildDeb(payload: Payload, work: string): Promise<string> {
  const arch = DEBIAN_ARCHITECTURES[payload.arch]
  // For dpkg, only a tilde sorts a prerelease before its release.
  const version = payload.version.replace('-', '~')
  const root = join(work, `aries_${version}_${arch}`)
  const write = (path: string, text: string, mode = 0o644): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text, { mode })
  }
  const own = (name: string): string => read(import.meta.dirname, 'debian', name)
  const completion = (shell: string): Promise<string> =>
    run(process.execPath, ['src/cli/bin.js', 'completion', shell])

  cpSync(payload.folder, join(root, 'usr/lib/aries'), { recursive: true, verbatimSymlinks: true })
  write('usr/bin/aries', own('aries'), 0o755)
  for (const [name, text] of Object.entries(units())) write(`lib/systemd/system/${name}`, text)
  for (const [path, source] of Object.entries(CONFFILES)) write(path, read(ROOT, source))
  for (const [shell, path] of Object.entries(COMPLETIONS)) {
    write(path, `${await completion(shell)}\n`)
  }
  write(
    ZSH_COMPLETION,
    `#compdef aries\n${await completion('zsh')}\n_bash_complete -o default -F _aries\n`,
  )
  write('usr/share/doc/aries/copyright', read(payload.folder, 'LICENSES'))
  for (const name of ['docs', 'README.md', 'CHANGELOG.md', 'SECURITY.md']) {
    symlinkSync(`../../../lib/aries/${ARIES}/${name}`, join(root, 'usr/share/doc/aries', name))
  }

  const sizeKib = Number.parseInt(await run('du', ['-sk', '--apparent-size', root]), 10)
  const fields = `Version: ${version}\nArchitecture: ${arch}\nInstalled-Size: ${sizeKib}\n`
  write('DEBIAN/control', own('control').replace('\n', `\n${fields}`))
  write('DEBIAN/conffiles', `${Object.keys(CONFFILES).join('\n')}\n`)
  for (const name of ['postinst', 'prerm', 'postrm']) write(`DEBIAN/${name}`, own(name), 0o755)
  await run('chmod', ['-R', 'go=rX', root])
  // Ubuntu's default is zstd, which older versions of dpkg cannot read.
  await run('dpkg-deb', ['--root-owner-group', '-Zgzip', '-z6', '--build', root])
  return `${root}.deb`
}
