/** The steps that take a machine out of the cluster and its store, and change the secrets that it knows. */
import type { Change, Store } from './cluster-facts.ts'
import { KEY_FILE, MARK } from './facts.ts'
import { PUT, type Step } from './steps.ts'
import * as postgres from './store-steps.ts'

const { AS_POSTGRES, AWAIT, DATA, FAILOVER_FILE, KEEP, LOGGED, PASSWORD_FILE, PSQL } = postgres
const AUTOCTL = `${AS_POSTGRES} XDG_RUNTIME_DIR=/run/aries-postgres PGDATA=${DATA} PGCONNECT_TIMEOUT=2 pg_autoctl`
const IS_STANDBY = `${PSQL} -c 'SELECT pg_is_in_recovery()'`

/** Whether the server `stays` has every acknowledged write, as the primary. */
const LEADS = `EXISTS (SELECT FROM pgautofailover.node WHERE nodehost = :'stays' AND health = 1 AND reportedpgisrunning
  AND goalstate = reportedstate AND goalstate IN ('single', 'wait_primary', 'primary'))`
/** `ask QUERY`, on the monitor. The arguments of the script are the server that goes, and the one that stays. */
const ASK = `goes=$1; stays=$2; ask() { echo "$1" | ${PSQL} -v goes="$goes" -v stays="$stays" pg_auto_failover; }`

/** Prints `t` or `f`. It gives a failover time to end. */
export const HAS_ALL_WRITES = `${ASK}
for try in $(seq 30); do
  answer=$(ask "SELECT ${LEADS} OR EXISTS (SELECT FROM aries.servers() WHERE host = :'stays' AND role = 'standby' AND is_healthy AND is_candidate)")
  [ "$answer" = f ] || break; sleep 0.5
done
echo "$answer"`

/** Prints `t` on a standby, `f` on a primary, and nothing for a server that does not run. */
export const ROLE_QUERY = `${IS_STANDBY} || true`

/** The units hand over their addresses, their workers and the primary's role when they stop. */
export const retireStep = (): Step => ({
  name: 'retire',
  title: 'hand over its work, and stop its members and its part of the store for good',
  script: `cd ${MARK}
for unit in $(ls aries-front@*.json aries-node@*.json | sed 's/.json$//') aries-backup.timer aries-postgres-watcher aries-postgres; do
  if systemctl cat "$unit" >/dev/null 2>&1; then systemctl disable --quiet --now "$unit"; fi
done
rm -f postgres; sync -f /etc`,
  args: [],
})

/** On the monitor's machine. The condition is part of the statement, because the roles may have changed since the check. */
export const dropServerStep = (goes: string, stays: string): Step => ({
  name: 'drop-server',
  title: `take the server at ${goes} out of the store`,
  script: `${AWAIT}; ${ASK}
is_dropped() {
  ask "SELECT aries.prepare_stop(nodename) FROM pgautofailover.node WHERE nodehost = :'goes';
    SELECT pgautofailover.remove_node(nodehost, nodeport, true) FROM pgautofailover.node WHERE nodehost = :'goes' AND ${LEADS}"
  ask "SELECT bool_and(reportedstate = 'single') FROM pgautofailover.node" | grep -x t
}
await aries-postgres is_dropped`,
  args: [goes, stays],
})

/** A server that asked the new monitor under its old number would stop. The standby goes first, or the primary would hand over to it. */
export const leaveMonitorStep = (role: 'standby' | 'primary'): Step => ({
  name: 'leave-monitor',
  title: `detach the server from the old monitor, if it is the ${role}`,
  script: `${LOGGED}; is_standby=$(${IS_STANDBY})
[ "$is_standby" = "$1" ] && ${AUTOCTL} config get pg_autoctl.monitor | grep -q ^postgres: || exit 0
logged timeout 120 ${AUTOCTL} disable monitor --force`,
  args: [role === 'standby' ? 't' : 'f'],
})

/**
 * The monitor takes the first server for the primary. The process that talks to it may still wait for an answer of the
 * dead monitor, for hours. Its supervisor starts it again, and PostgreSQL goes on.
 */
export const joinMonitorStep = (role: 'standby' | 'primary', monitor: string): Step => ({
  name: 'join-monitor',
  title: `attach the server to the new monitor, if it is the ${role}`,
  script: `${LOGGED}; is_standby=$(${IS_STANDBY})
[ "$is_standby" = "$1" ] && ! ${AUTOCTL} config get pg_autoctl.monitor | grep -q ^postgres: || exit 0
${AS_POSTGRES} sed -i -E "s|^(hostssl postgres \\"pgautofailover_monitor\\") [^ ]+|\\1 $2/32|" ${DATA}/pg_hba.conf
${PSQL} -c 'SELECT pg_reload_conf()' >/dev/null
logged timeout 120 ${AUTOCTL} enable monitor "postgres://autoctl_node@$2:${postgres.STORE_PORT}/pg_auto_failover?sslmode=require&keepalives_idle=5&keepalives_interval=1&tcp_user_timeout=10000"
${AS_POSTGRES} sh -c 'kill -KILL $(sed -n "s/ node-active$//p" "$1")' sh /run/aries-postgres/pg_autoctl${DATA}/pg_autoctl.pid`,
  args: [role === 'standby' ? 't' : 'f', monitor],
})

export const noteChangeStep = (change: Change): Step => ({
  name: 'note-change',
  title: `note that ${change.old} has left`,
  script: `${PUT}; put ${MARK}/change.json "$1"`,
  args: [JSON.stringify(change)],
})

export const endChangeStep = (): Step => ({
  name: 'end-change',
  title: 'note that the old machine has lost its access',
  script: `rm -f ${MARK}/change.json; sync ${MARK}`,
  args: [],
})

/** The input of the next three steps is the new password of the store, and that of its servers. */
const READ = `${KEEP}; read -r store; read -r failover`

/** Nodes then try both passwords, so they serve wherever the change is cut off. */
export const offerPasswordStep = (): Step => ({
  name: 'change-passwords',
  title: "add the store's next password",
  script: `${READ}; keep ${PASSWORD_FILE} "$(cat ${PASSWORD_FILE})
$store"`,
  args: [],
})

/** The log and pg_stat_statements would keep the statements, with their passwords. */
export const setPasswordsStep = (host: string, { monitor }: Store): Step => ({
  name: 'change-passwords',
  title: "change the store's passwords",
  script: `${READ}; is_standby=$(${IS_STANDBY})
[ "$is_standby" = t ] || {
  echo "SET log_statement = none; SET log_min_error_statement = panic; SET pg_stat_statements.track = none;"
  for role; do echo "ALTER ROLE $role PASSWORD '$([ $role = aries ] && echo "$store" || echo "$failover")';"; done
} | timeout 60 ${PSQL}
pgpass=/var/lib/postgresql/.pgpass
echo "$failover" | ${AS_POSTGRES} sh -ec '${KEEP}; read -r new
keep "$1" "$(sed -E "/^[*:]{6}(autoctl_node|pgautofailover_replicator):/d" "$1"; printf "*:*:*:%s:$new\\n" autoctl_node pgautofailover_replicator)
"' sh $pgpass
keep ${FAILOVER_FILE} "$failover"
systemctl try-restart aries-postgres-watcher`,
  args:
    host === monitor ? ['autoctl_node'] : ['aries', 'pgautofailover_replicator', 'aries_watcher'],
})

export const keepPasswordsStep = (): Step => ({
  name: 'change-passwords',
  title: "forget the store's old passwords",
  script: `${READ}; keep ${PASSWORD_FILE} "$store"; keep ${FAILOVER_FILE} "$failover"`,
  args: [],
})

/** The members may need a moment to hear each other. The second try shows the reason. */
export const rotateKeyStep = (): Step => ({
  name: 'rotate-key',
  title: 'change the cluster key',
  script: `${AWAIT}; (await aries-node aries keys rotate) 2>/dev/null || aries keys rotate`,
  args: [],
})

/** Before the first release, the members do not talk to each other, and the key protects no data. It is the input. */
export const swapKeyStep = (): Step => ({
  name: 'swap-key',
  title: 'change the cluster key',
  script: `runuser -u aries -- sh -ec '${KEEP}; keep "$1" "$(cat)"' sh ${KEY_FILE}
systemctl try-restart 'aries-front@*' 'aries-node@*'`,
  args: [],
})
