/** The part of the plan that `--restore` adds. Until its step has ended, no member runs on the machine. */
import { dirname } from 'node:path'
import type { Build } from '../packaging/build.ts'
import { CAT_UNTIL_SILENT } from '../packaging/install.ts'
import { ARCHITECTURES } from './checks.ts'
import { type Facts, KEY_FILE, MARK } from './facts.ts'
import { PUT, type Step } from './steps.ts'

/** The first line of a file of `aries backup`. */
export interface Backup {
  readonly cluster: string
  readonly version: string
  readonly arch: string
  readonly takenAt: string
}

/** What `Facts.restored` says during the step. */
const BEGUN = 'begun'

export const mustRestore = (facts: Facts, backup: Backup | undefined): backup is Backup =>
  backup !== undefined && facts.restored !== backup.takenAt

export function restoreRefusal(
  facts: Facts,
  backup: Backup | undefined,
  cluster: string,
  own: Build,
): string | undefined {
  if (!mustRestore(facts, backup))
    return facts.restored === BEGUN
      ? `its restore has not ended; run set-up with --restore again, or delete ${MARK}/restored there to do without a backup`
      : undefined
  if (backup.cluster !== cluster)
    return `the backup is of the cluster ${backup.cluster}, and this project is ${cluster}; run set-up in that project`
  // A member opens its store only when it has a release.
  if (facts.hasRelease && facts.restored !== BEGUN)
    return 'it has a site, whose data would be lost; restore the backup onto a bare machine'
  const [ofBackup, ofOwn] = [backup, own].map(({ version }) => version.split('.', 2).join('.'))
  return ofBackup!.localeCompare(ofOwn!, 'en', { numeric: true }) > 0
    ? `the backup is of Aries ${backup.version}, and this is ${own.version}; update the Aries on this computer`
    : undefined
}

export function restoreWarnings(facts: Facts, backup: Backup | undefined): string[] {
  if (!mustRestore(facts, backup)) return []
  const arch = ARCHITECTURES[facts.arch]
  return [
    'the schedules, alarms and background processes of the backup run here, so keep the old machine switched off',
    ...(arch === backup.arch
      ? []
      : [
          `the release was pushed for ${backup.arch}; if it has native packages, push it for ${arch}`,
        ]),
  ]
}

/** Root takes only plain files from the backup, because the code of the site may have placed links in it. */
export const restoreStep = ({ takenAt }: Backup, { units }: Facts): Step => ({
  name: 'restore',
  title: `restore the backup of ${takenAt.slice(0, 16).replace('T', ' ')} UTC`,
  script: `${PUT}; taken=$1; data=${dirname(KEY_FILE)}; shift
put ${MARK}/restored ${BEGUN}
for unit; do systemctl disable --quiet --now "$unit"; rm "${MARK}/$unit.json"; done
${CAT_UNTIL_SILENT} | aries backup-here restore $data
runuser -u aries -- sh -ec 'cd "$1"; find . -type f -print0 | tar -c --mode=g+r,go-w,ug-s --null -T -' sh $data/restored/settings |
  setpriv --regid aries --keep-groups tar -C /etc/aries -x --no-same-owner
runuser -u aries -- rm -r $data/restored
ln -sfn ${KEY_FILE} /etc/aries/aries.key
sync -f $data /etc
put ${MARK}/restored "$taken"`,
  args: [takenAt, ...units.map(({ name }) => name)],
})

/** The backup has brought the key, the configuration of the machine, and a release. */
export const afterRestore = (facts: Facts): Facts => ({
  ...facts,
  hasKey: true,
  acceptsPushes: true,
  hasRelease: true,
  units: [],
})
