/** The steps of a plan, as data. Each may be cut off anywhere, and may run again. */
import type { Build } from '../packaging/build.ts'
import { ASSEMBLED } from '../packaging/install.ts'
import type { Architecture } from '../packaging/runtime.ts'
import { buildName } from './checks.ts'
import { KEY_FILE, MARK } from './facts.ts'
import type { ProjectFile } from './project.ts'

export type Step = { readonly name: string; readonly title: string } & (
  | { readonly write: ProjectFile }
  | { readonly install: Architecture; readonly check: string | undefined }
  /** Runs as root with `sh -e`. Texts are arguments, and never a part of the script. */
  | {
      readonly script: string
      readonly args: readonly string[]
      /** Its output is the input of the step, so that secrets are in no argument list. */
      readonly from?: { readonly machine: string; readonly script: string }
    }
)

const START_TIMEOUT_S = 120

/** `put FILE TEXT`: even after a power cut, the file is the old or the new one. */
export const PUT = `put() { printf %s "$2" > "$1.new"; chmod 644 "$1.new"; sync "$1.new"; mv "$1.new" "$1"; sync "$(dirname "$1")"; }`

const MACHINE_CONFIG = `# Written by \`aries setup\`. The settings of the site come with each \`aries push\`.
keyFile: ${KEY_FILE}
releases: { folder: /var/lib/aries }
`

export const idOf = (unit: string): string => unit.slice(unit.indexOf('@') + 1)
const names = (units: readonly string[]): string => units.map(idOf).join(' and ')

export const markStep = (cluster: string): Step => ({
  name: 'mark',
  title: `mark the machine as one of the cluster ${cluster}`,
  script: `${PUT}; install -d -m 755 /etc/aries ${MARK}; put ${MARK}/cluster "$1"`,
  args: [cluster],
})

/** Runs before the installation. Only that build knows what it can open. */
const CHECK_BUILD = `export ARIES_SERVICE_CONFIG=/etc/aries/aries.yaml ARIES_SERVICE_USER=aries NODE_DISABLE_COMPILE_CACHE=1
for role in node front; do
  ${ASSEMBLED}/libexec/node ${ASSEMBLED}/node_modules/aries/src/cli/bin.js check --member $role
done`

export const installStep = (build: Build, arch: Architecture, hasRelease: boolean): Step => ({
  name: 'install',
  title: `install Aries ${buildName(build)}`,
  install: arch,
  check: hasRelease ? CHECK_BUILD : undefined,
})

/** As the service, because root must not write into a folder in which the site's code can place links. */
export const keyStep = (): Step => ({
  name: 'key',
  title: 'make the cluster key',
  script: `ln -sfn ${KEY_FILE} /etc/aries/aries.key
runuser -u aries -- sh -ec 'umask 027; [ ! -s "$1" ] || exit 0; head -c 32 /dev/urandom | base64 > "$1.new"; sync "$1.new"; mv "$1.new" "$1"; sync /var/lib/aries' sh ${KEY_FILE}`,
  args: [],
})

export const configStep = (): Step => ({
  name: 'configure',
  title: 'let the machine accept pushes',
  script: `${PUT}; put /etc/aries/aries.yaml "$1"`,
  args: [MACHINE_CONFIG],
})

/** `waiting`: units that wait for their first release, with the cluster file before. */
export const mapStep = (text: string, waiting: readonly string[]): Step => ({
  name: 'cluster-file',
  title: 'copy the cluster file',
  script: `${PUT}; text=$1; shift
for unit; do systemctl disable --quiet --now "$unit"; rm "${MARK}/$unit.json"; done
put /etc/aries/cluster.yaml "$text"`,
  args: [text, ...waiting],
})

/** The login joins the group, because its sudo may ask for a password. A backup has nothing that pushed code cannot read. */
const ADMIT = `[ "\${SUDO_USER:-root}" = root ] || usermod --append --groups aries "$SUDO_USER" || true
mkdir -p /etc/sudoers.d; put /etc/sudoers.d/aries-backup '%aries ALL=(aries) NOPASSWD: /usr/bin/aries backup-here send --config /etc/aries/aries.yaml
'; chmod 440 /etc/sudoers.d/aries-backup`

export const startStep = (units: readonly string[], build: Build): Step => ({
  name: 'start',
  title: `start ${names(units)}, now and at each boot, with a daily backup`,
  script: `${PUT}; build=$1; shift
${ADMIT}
for unit; do
  case $(systemctl is-active "$unit") in active | reloading) ;; *) systemctl stop "$unit"; put "${MARK}/$unit.json" "$build" ;; esac
done
[ "$(systemctl is-enabled aries-backup.timer)" = masked ] || systemctl enable --quiet --now aries-backup.timer
systemctl enable --quiet "$@"; sync -f /etc
timeout ${START_TIMEOUT_S} systemctl start "$@" && exit
for unit; do systemctl is-active --quiet "$unit" || journalctl --no-pager --output cat --lines 15 --unit "$unit" >&2; done
exit 1`,
  args: [JSON.stringify(build), ...units],
})

/** It may wait minutes for long responses, and says so on the standard error. */
const RESTART = `aries restart "$(echo "$unit" | cut -d @ -f 2)" 2>&1 || { echo "the restart of $unit has failed" >&2; exit 1; }`

/** Before its first release, a member serves nobody, and `aries restart` cannot reach it. */
export const restartStep = (units: readonly string[], build: Build, hasRelease: boolean): Step => ({
  name: 'restart',
  title: `restart ${names(units)} with the new Aries, one at a time`,
  script: `${PUT}; build=$1; shift
for unit; do
  ${hasRelease ? RESTART : 'systemctl restart "$unit"'}
  put "${MARK}/$unit.json" "$build"
done`,
  args: [JSON.stringify(build), ...units],
})
