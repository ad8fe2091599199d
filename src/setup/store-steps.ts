/** The steps that make the store of several machines, with the PostgreSQL of `config/deploy/postgres/` or the user's. */
import type { Build } from '../packaging/build.ts'
import type { Store } from './cluster-facts.ts'
import { MARK } from './facts.ts'
import { PUT, type Step } from './steps.ts'

/** Not 5432, which a database of the application may have. */
export const STORE_PORT = 7332
export const PASSWORD_FILE = '/etc/aries/store.password'
/** The servers use it among themselves. */
export const FAILOVER_FILE = `${MARK}/failover.password`
/** The URL names it, and so stays the same when a server is replaced. */
const SERVERS_FILE = '/etc/aries/store.servers'
export const DATA = '/var/lib/postgresql/aries'
const SHIPPED = '/usr/lib/aries/node_modules/aries/config/deploy/postgres'
const LOG = '/var/log/aries-setup.log'
export const AS_POSTGRES = 'runuser -u postgres -- env -C /'
export const PSQL = `${AS_POSTGRES} psql -XwAtq -v ON_ERROR_STOP=on -p ${STORE_PORT}`
const WAIT_S = 180

/** The version of PostgreSQL that each system has. */
export const POSTGRES_VERSIONS: Readonly<Record<string, number>> = {
  'debian 12': 15,
  'debian 13': 17,
  'ubuntu 24.04': 16,
}

export type Role = 'monitor' | 'primary' | 'standby'

const withPassword = (url: string): string =>
  `${url}${url.includes('?') ? '&' : '?'}passwordFile=${PASSWORD_FILE}`

export const ownStore = (url: string): Store => ({ url: withPassword(url) })

export const shippedStore = (servers: readonly string[], monitor: string): Store => ({
  url: withPassword(
    `postgres://aries@store/aries?serversFile=${SERVERS_FILE}&target_session_attrs=read-write&sslmode=require`,
  ),
  monitor,
  servers,
})

/** In the order in which they are set up. */
export const rolesOf = ({ monitor, servers = [] }: Store): [Role, string][] =>
  monitor === undefined
    ? []
    : [
        ['monitor', monitor],
        ['primary', servers[0]!],
        ['standby', servers[1]!],
      ]

/** `logged COMMAND…` goes on when the connection is lost, and shows its last lines if it fails. */
export const LOGGED = `logged() { (umask 077; : > ${LOG}); "$@" </dev/null >>${LOG} 2>&1 8<&- || { tail -n 20 ${LOG} >&2; exit 1; }; }`

/** `await UNIT COMMAND…` repeats a command until it succeeds. */
export const AWAIT = `await() {
  unit=$1; shift; end=$(($(date +%s) + ${WAIT_S}))
  until "$@" >/dev/null 2>&1; do
    [ "$(date +%s)" -lt $end ] || { echo "not within ${WAIT_S} s; the log of $unit ends with:"; journalctl --no-pager --output cat --lines 15 --unit "$unit"; exit 1; } >&2
    sleep 0.5
  done
}`

/** `keep FILE TEXT`: as `put`, for a secret. A file that exists keeps its owner and its mode. */
export const KEEP = `keep() { (umask 077; printf %s "$2" > "$1.new"); [ ! -e "$1" ] || { chown --reference "$1" "$1.new"; chmod --reference "$1" "$1.new"; }; sync "$1.new"; mv "$1.new" "$1"; sync "$(dirname "$1")"; }`

const NOTE_STORE = `[ -z "$2" ] || put ${SERVERS_FILE} "$2"; put ${MARK}/store.json "$1"`
const noteOf = (store: Store): string[] => [
  JSON.stringify(store),
  (store.servers ?? []).map((host) => `${host}:${STORE_PORT}`).join(),
]

export const noteStoreStep = (store: Store): Step => ({
  name: 'note-store',
  title: "note the addresses of the store's machines",
  script: `${PUT}; ${NOTE_STORE}`,
  args: noteOf(store),
})

/** Its input is the two passwords, each on a line. They come from `source`, or else from the driver. */
export const passwordStep = (store: Store, source: string | undefined): Step => ({
  name: source === undefined ? 'new-passwords' : 'passwords',
  title: source === undefined ? "keep the store's password" : "copy the store's password",
  script: `${PUT}; ${KEEP}; IFS= read -r store; read -r failover
keep ${PASSWORD_FILE} "$store"; keep ${FAILOVER_FILE} "$failover"
${NOTE_STORE}`,
  args: noteOf(store),
  ...(source && {
    from: {
      machine: source,
      script: `tail -n 1 ${PASSWORD_FILE}; echo; cat ${FAILOVER_FILE}; echo`,
    },
  }),
})

/** It neither upgrades nor restarts a PostgreSQL that is there, and keeps Debian from making a server at port 5432. */
export const packagesStep = (version: number): Step => ({
  name: 'postgres-packages',
  title: `install PostgreSQL ${version} and pg_auto_failover`,
  script: `${PUT}; ${LOGGED}; export DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1
rule=/etc/postgresql-common/createcluster.d/aries.conf
packages() {
  [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confold --configure --pending
  for try in $(seq 300); do apt-get update 2>&1 | grep 'Could not get lock' || break; sleep 2; done
  apt-get install --yes --quiet --no-upgrade --no-remove --no-install-recommends -o DPkg::Lock::Timeout=600 \\
    -o Dpkg::Options::=--force-confold -o Dpkg::Use-Pty=0 pg-auto-failover-cli "postgresql-$1-auto-failover" iputils-ping
}
mkdir -p "$(dirname $rule)"; trap 'rm -f $rule' EXIT; echo 'create_main_cluster = false' > $rule
logged packages "$1"
rm $rule; sync -f /usr; put ${MARK}/postgres-packages "$1"`,
  args: [String(version)],
})

const VERSION_QUERY = `${AS_POSTGRES} pg_autoctl version | grep -o 'extension version .*'`

export interface Server {
  readonly role: Role
  readonly host: string
  readonly monitor: { readonly host: string; readonly destination: string }
  /** Of the smaller of the two servers, because the standby copies the limits of the logs. */
  readonly freeBytes: number
}

/** On a server that exists, it brings the set-up up to date, whatever role the server has by now. */
export const postgresStep = ({ role, host, monitor, freeBytes }: Server, build: Build): Step => ({
  name: 'postgres',
  title: `set up the store's ${role === 'monitor' ? 'monitor and its watcher' : 'server'}`,
  script: `${PUT}; ${LOGGED}; ${AWAIT}; read -r version; own=$(${VERSION_QUERY})
[ "$own" = "$version" ] || { echo "its pg_auto_failover has the $own, and the monitor's has the $version; give the three machines the same sources of packages" >&2; exit 1; }
put /etc/systemd/system/aries-postgres.service "$(cat ${SHIPPED}/aries-postgres.service)"
mkdir -p /etc/systemd/system/aries-postgres-watcher.service.d
put /etc/systemd/system/aries-postgres-watcher.service.d/set-up.conf '[Service]
Environment=PGPORT=${STORE_PORT}'
systemctl daemon-reload
start() { systemctl enable --quiet --now aries-postgres; await aries-postgres ${PSQL} -c SELECT; }
if [ -e ${DATA} ] && [ ! -e ${DATA}.unfinished ]; then start; else systemctl stop aries-postgres; fi
export STORE_PORT=${STORE_PORT} STORE_CLIENTS=all STORE_FREE_MB="$4" STORE_PASSWORD="$(cat ${PASSWORD_FILE})" FAILOVER_PASSWORD="$(cat ${FAILOVER_FILE})"
logged timeout 3600 ${AS_POSTGRES} bash ${SHIPPED}/set-up.sh "$1" "$2" "$3"
start
if [ "$1" = monitor ]; then systemctl enable --quiet aries-postgres-watcher; systemctl restart aries-postgres-watcher; fi
sync -f /var/lib/postgresql /etc; put ${MARK}/postgres "$5"`,
  args: [role, host, monitor.host, String(Math.floor(freeBytes / 2 ** 20)), build.hash],
  from: { machine: monitor.destination, script: VERSION_QUERY },
})

/** On the monitor's machine. */
export const standbyStep = (): Step => ({
  name: 'standby',
  title: "wait until the store's standby has all writes",
  script: `${AWAIT}
is_whole() { ${PSQL} pg_auto_failover -c "$1" | grep -x 2; }
await aries-postgres is_whole "$1"`,
  args: [
    'SELECT count(*) FROM aries.servers() WHERE role IS NOT NULL AND is_healthy AND is_candidate',
  ],
})

const SHARE_PASSWORD = `chgrp aries ${PASSWORD_FILE}; chmod 640 ${PASSWORD_FILE}`

export const useStoreStep = ({ url }: Store): Step => ({
  name: 'use-store',
  title: 'name PostgreSQL as the store',
  script: `${PUT}; ${SHARE_PASSWORD}
put /etc/aries/aries.yaml "$(grep -v '^store:' /etc/aries/aries.yaml)
store: $1
"`,
  args: [JSON.stringify(url)],
})

/** Before `useStoreStep`, the command copies. After it, it restarts the front and the node, which finishes the move. */
export const moveStep = ({ url }: Store, name: 'copy-store' | 'move-store'): Step => ({
  name,
  title:
    name === 'copy-store'
      ? 'copy the store to PostgreSQL, while the site serves'
      : 'switch to PostgreSQL and to the new addresses, while requests to workers wait',
  script: `${SHARE_PASSWORD}; printf '%s\\n' "$1" | aries move-store`,
  args: [url],
})
