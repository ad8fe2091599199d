/**
 * The files of the .deb: the payload in /usr/lib/aries, and what makes it a service. macOS can write them, too.
 * On Linux, `packaging/assemble.sh` adds Node and npm, and makes the package.
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { ownBuild } from './build.ts'
import { ARIES, read, writePayload } from './payload.ts'
import { ROOT, run } from './run.ts'
import type { Architecture } from './runtime.ts'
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

/** Below the folder of the package's files. */
export const PAYLOAD = 'usr/lib/aries'
export const ASSEMBLE = `${PAYLOAD}/${ARIES}/packaging/assemble.sh`

/** Resolves with a new folder in `work`, which has the name of the package. */
export async function writeDebFiles(platform: Architecture, work: string): Promise<string> {
  const build = await ownBuild()
  const arch = DEBIAN_ARCHITECTURES[platform]
  // For dpkg, only a tilde sorts a prerelease before its release.
  const version = build.version.replace('-', '~')
  const root = join(work, `aries_${version}_${arch}`)
  const write = (path: string, text: string, mode = 0o644): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true })
    writeFileSync(join(root, path), text, { mode })
  }
  const own = (name: string): string => read(ROOT, 'packaging/debian', name)
  const completion = (shell: string): Promise<string> =>
    run(process.execPath, ['src/cli/bin.js', 'completion', shell])

  await writePayload(join(root, PAYLOAD), platform, work)
  write('usr/bin/aries', own('aries'), 0o755)
  for (const [name, text] of Object.entries(units())) write(`lib/systemd/system/${name}`, text)
  for (const name of ['aries-backup.service', 'aries-backup.timer'])
    write(`lib/systemd/system/${name}`, own(name))
  for (const [path, source] of Object.entries(CONFFILES)) write(path, read(ROOT, source))
  for (const [shell, path] of Object.entries(COMPLETIONS)) {
    write(path, `${await completion(shell)}\n`)
  }
  write(
    ZSH_COMPLETION,
    `#compdef aries\n${await completion('zsh')}\n_bash_complete -o default -F _aries\n`,
  )
  mkdirSync(join(root, 'usr/share/doc/aries'), { recursive: true })
  for (const name of ['docs', 'README.md', 'CHANGELOG.md', 'SECURITY.md']) {
    symlinkSync(`../../../lib/aries/${ARIES}/${name}`, join(root, 'usr/share/doc/aries', name))
  }

  const fields = `Version: ${version}\nArchitecture: ${arch}\nAries-Build: ${build.hash} ${build.time}\n`
  write('DEBIAN/control', own('control').replace('\n', `\n${fields}`))
  write('DEBIAN/conffiles', `${Object.keys(CONFFILES).join('\n')}\n`)
  for (const name of ['postinst', 'prerm', 'postrm']) write(`DEBIAN/${name}`, own(name), 0o755)
  return root
}
