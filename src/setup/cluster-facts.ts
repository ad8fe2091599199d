/** What set-up knows of a machine's part in a cluster of several, and of its store. */
import { parseJson } from '../base/json.ts'

/** The store that the machines use, or are about to. Without `monitor`, it is the user's. */
export interface Store {
  /** It has no password. */
  readonly url: string
  readonly monitor?: string
  /** The first began as the primary. */
  readonly servers?: readonly string[]
}

/** A machine has left the store, and still knows the secrets. */
export interface Change {
  /** These two are named as to `ssh`. */
  readonly old: string
  readonly successor?: string | undefined
  readonly host: string
  /** The address of the successor, or of the member that takes over a part of the store. */
  readonly heir?: string | undefined
  readonly hadMonitor: boolean
}

export interface Shared {
  readonly change: Change | undefined
  readonly store: Store | undefined
  /** The PostgreSQL that the configuration of the machine names. */
  readonly storeInUse: string | undefined
  /** `aries move-store` has begun, and not ended. */
  readonly isMoving: boolean
  readonly hasPostgresPackages: boolean
  readonly hasPostgresData: boolean
  /** The hash of the build whose `set-up.sh` has ended there. */
  readonly postgresBuild: string | undefined
  readonly isPostgresUp: boolean
  /** Empty while the rules are not in force. */
  readonly firewall: string
  /** The unit of the front has the rights for virtual IPs, and a front that runs was started with them. */
  readonly mayHoldAddresses: boolean
  /** The virtual IPs that have moved in a test. */
  readonly movedAddresses: string
}

/** It runs in the folder of the marks. */
export const SHARED_SCRIPT = String.raw`[ -s store.json ] && echo "store $(cat store.json)"
[ -s change.json ] && echo "change $(cat change.json)"
sed -n 's/^store: *"\(postgres.*\)"$/store-in-use \1/p' ../aries.yaml
[ -e /var/lib/aries/moving-store ] && echo moving
[ -e postgres-packages ] && echo postgres-packages
[ -s postgres ] && echo "postgres $(cat postgres)"
systemctl is-active --quiet aries-postgres && systemctl is-enabled --quiet aries-postgres && echo postgres-up
systemctl is-active --quiet aries-members && echo "firewall $(base64 -w 0 firewall)"
[ -e capabilities ] && echo capabilities
[ -s moved ] && echo "moved $(cat moved)"`

/** `one`: the rest of the line that begins with this word. */
export const sharedOf = (one: (name: string) => string | undefined): Shared => ({
  store: parseJson(one('store') ?? '') as Store | undefined,
  change: parseJson(one('change') ?? '') as Change | undefined,
  storeInUse: one('store-in-use'),
  isMoving: one('moving') !== undefined,
  hasPostgresPackages: one('postgres-packages') !== undefined,
  hasPostgresData: one('postgres-data') !== undefined,
  postgresBuild: one('postgres'),
  isPostgresUp: one('postgres-up') !== undefined,
  firewall: Buffer.from(one('firewall') ?? '', 'base64').toString(),
  mayHoldAddresses: one('capabilities') !== undefined,
  movedAddresses: one('moved') ?? '',
})
