#!/bin/bash
# Sets up one of three machines for PostgreSQL with synchronous replication and automatic failover (pg_auto_failover).
# Run it as the user postgres: see docs/reference/postgresql.md#automatic-failover.
# On a machine that is set up already, it brings the set-up up to date while the server runs, and keeps the data, the passwords and the roles of the machines.
# `aries setup` also sets STORE_PORT, STORE_CLIENTS (an address of pg_hba.conf) and STORE_FREE_MB (of the smaller server).
set -euo pipefail
# pg_autoctl can exit with 0 after Ctrl-C, and the script would go on.
trap 'exit 130' INT

usage='usage: set-up.sh monitor|primary|standby OWN_ADDRESS MONITOR_ADDRESS'
role=${1:?$usage} address=${2:?$usage} monitor=${3:?$usage}
[[ $role =~ ^(monitor|primary|standby)$ ]] || { echo "$usage" >&2; exit 2; }
[ "$(id -un)" = postgres ] || { echo 'run this script as the user postgres, with: runuser -u postgres --' >&2; exit 2; }

export PGDATA=$HOME/aries LC_ALL=C.UTF-8
# Variables that the operator has set for Aries or psql must not lead to another server.
unset PGHOST PGHOSTADDR PGPORT PGUSER PGPASSWORD PGDATABASE PGSERVICE
export PGPORT=${STORE_PORT:-5432}
clients=${STORE_CLIENTS:-samenet}
# The unit keeps the PID file of pg_autoctl there, which shows that it runs.
[ ! -d /run/aries-postgres ] || export XDG_RUNTIME_DIR=/run/aries-postgres
# runuser passes on the folder of root's session.
[ -w "${XDG_RUNTIME_DIR:-}" ] || unset XDG_RUNTIME_DIR
# Another database of this machine may have a later version.
extension=$(printf '%s\n' /usr/lib/postgresql/*/lib/pgautofailover.so | sort -V | tail -n 1)
PATH=${extension%/lib/*}/bin:$PATH
unfinished=$HOME/aries.unfinished
# A server that is not running takes an empty line for the end of a statement.
monitor_sql=$(grep -v '^$' "$(dirname "$(readlink -f "$0")")/monitor.sql")
cd "$HOME"
umask 077
# If the monitor loses its power during a query, pg_autoctl would wait for the answer for hours, and do nothing else.
monitor_url="postgres://autoctl_node@$monitor:$PGPORT/pg_auto_failover?sslmode=require&keepalives_idle=5&keepalives_interval=1&tcp_user_timeout=10000"

# The log and pg_stat_statements would keep the statements, with their passwords.
sql_while_stopped() {
  postgres --single -c exit_on_error=on -c log_statement=none -c log_min_error_statement=panic -c pg_stat_statements.track=none \
    "${@:-postgres}" >/dev/null
}
sql() { psql --no-psqlrc --no-password --quiet --tuples-only --no-align --set ON_ERROR_STOP=on --command "$1" "${2:-postgres}"; }

# The monitor checks the servers as this role, whose password is in the source of pg_auto_failover.
# Version 2.0 takes a server that asks for a password for healthy. Later versions must log in.
if [[ $(pg_autoctl version) == *'extension version 2.0'* ]]; then
  health_check_role='ALTER ROLE pgautofailover_monitor NOLOGIN PASSWORD NULL'
else
  health_check_role="ALTER ROLE pgautofailover_monitor LOGIN PASSWORD 'pgautofailover_monitor'"
  echo "warning: with this pg_auto_failover, accounts of the monitor's machine can log in to the empty database postgres" \
    'as pgautofailover_monitor: see docs/reference/postgresql.md#automatic-failover' >&2
fi

# A standby that is promoted while it tries to reach a silent primary first sleeps for this time. The default is 5 s, as long as calls wait.
quick_promotion="ALTER SYSTEM SET wal_retrieve_retry_interval = '200ms'"

# The watcher times writes as this role, which has no rights. It shares the password of the servers, which is copied as a hash.
watcher_role="DO \$\$ BEGIN IF to_regrole('aries_watcher') IS NULL THEN CREATE ROLE aries_watcher; END IF; \
  EXECUTE format('ALTER ROLE aries_watcher LOGIN PASSWORD %L', (SELECT rolpassword FROM pg_authid WHERE rolname = 'pgautofailover_replicator')); END \$\$"

admit() {
  local rule="hostssl $1 $2 $clients scram-sha-256"
  grep -qxF "$rule" "$PGDATA/pg_hba.conf" || echo "$rule" >>"$PGDATA/pg_hba.conf"
}

# The log that the primary keeps for an absent standby may take half of the free space. An operator's own limit stays.
log_limit() { echo "ALTER SYSTEM SET max_slot_wal_keep_size = '$(($(free_mb) / 2))MB'"; }
free_mb() { echo "${STORE_FREE_MB:-$(df --block-size=1M --output=avail "$PGDATA" | tail -n 1)}"; }

# pg_autoctl would keep 8 GB of the write-ahead log, and never delete a text log. The journal has limits of its own.
limit_logs() {
  local eighth=$(($(free_mb) / 8))
  sql_while_stopped <<END
ALTER SYSTEM SET wal_keep_size = '$((eighth < 8192 ? eighth : 8192))MB'
ALTER SYSTEM SET max_wal_size = '$((eighth < 1024 ? eighth : 1024))MB'
ALTER SYSTEM SET log_destination = 'syslog'
END
}

# The first rule that matches counts, and pg_autoctl only appends rules.
require_passwords() {
  local rule first=()
  # The default rules would let each account of this machine into all databases, with the public password of the health check.
  for rule in 'local all postgres peer' 'local all pgautofailover_monitor reject' \
    'host all pgautofailover_monitor '{127.0.0.1/32,::1/128}' reject'; do
    first+=(-e "1i $rule")
  done
  sed -i -E "${first[@]}" -e '/^(local all postgres peer|[a-z]+ all pgautofailover_monitor .*reject)$/d' \
    -e 's/^([^#]*[[:space:]])trust([[:space:]]*(#.*)?)$/\1scram-sha-256\2/' \
    -e 's/^hostssl all ("pgautofailover_monitor")/hostssl postgres \1/' "$PGDATA/pg_hba.conf"
}

# pg_autoctl makes the first server the primary, whatever its role here. A standby would then lack its roles and passwords.
check_order() {
  local others
  # The monitor may still be starting.
  for _ in {1..60}; do pg_isready --quiet --host "$monitor" && break || sleep 1; done
  others=$(sql "SELECT count(*) FROM pgautofailover.node WHERE nodehost <> '$address'" "$monitor_url")
  if [ "$role" = standby ] && [ "$others" = 0 ]; then
    echo 'the monitor knows no primary: set up the primary first' >&2
    exit 2
  elif [ "$role" = primary ] && [ "$others" != 0 ]; then
    echo 'the monitor has a primary already: set this machine up with the role standby' >&2
    exit 2
  fi
}

create() {
  # The servers use the first password among themselves, and Aries uses the second.
  for name in FAILOVER_PASSWORD STORE_PASSWORD; do
    [[ ${!name:-} =~ ^[A-Za-z0-9]+$ ]] || { echo "set $name to letters and digits, the same on all machines" >&2; exit 2; }
  done
  touch .pgpass
  sed -i -E '/^\*:\*:\*:(autoctl_node|pgautofailover_replicator):/d' .pgpass
  printf "*:*:*:%s:$FAILOVER_PASSWORD\n" autoctl_node pgautofailover_replicator >>.pgpass
  [ "$role" = monitor ] || check_order
  # Each step below can be repeated after an interruption.
  touch "$unfinished"
  # pg_autoctl would start a server that it has made before the rules can be changed. The standby copies the rules of the primary.
  if [ "$role" != standby ]; then
    [ -e "$PGDATA" ] || initdb --auth trust >/dev/null
    require_passwords
  fi

  local options=(--hostname "$address" --pgport "$PGPORT" --auth scram-sha-256 --ssl-self-signed)
  if [ "$role" = monitor ]; then
    pg_autoctl create monitor "${options[@]}"
    sql_while_stopped <<<"ALTER ROLE autoctl_node PASSWORD '$FAILOVER_PASSWORD'"
    sql_while_stopped -j pg_auto_failover <<<"$monitor_sql"
    admit pg_auto_failover autoctl_node
    # In milliseconds. A primary that is silent for about 3 s is replaced, even if it was only slow.
    cat >>"$PGDATA/postgresql.conf" <<END
pgautofailover.health_check_period = 500
pgautofailover.health_check_timeout = 500
pgautofailover.health_check_retry_delay = 200
pgautofailover.health_check_max_retries = 1
pgautofailover.node_considered_unhealthy_timeout = 2500
pgautofailover.primary_demote_timeout = 1000
END
  else
    pg_autoctl create postgres "${options[@]}" --monitor "$monitor_url"
  fi
  # The standby copies all this.
  if [ "$role" = primary ]; then
    sql_while_stopped <<END
$health_check_role
$quick_promotion
$(log_limit)
ALTER ROLE pgautofailover_replicator PASSWORD '$FAILOVER_PASSWORD'
$watcher_role
DO 'BEGIN IF to_regrole(''aries'') IS NULL THEN CREATE ROLE aries; END IF; END'
ALTER ROLE aries LOGIN PASSWORD '$STORE_PASSWORD'
END
    sql_while_stopped aries </dev/null 2>/dev/null || sql_while_stopped <<<'CREATE DATABASE aries OWNER aries'
    admit aries aries
    admit postgres aries_watcher
  fi
  [ "$role" = standby ] || limit_logs
  require_passwords
  rm "$unfinished"
}

# Primary and standby may have changed places since the first run, so this asks the server what it is.
update_existing() {
  local kind is_standby
  kind=$(pg_autoctl config get pg_autoctl.role)
  require_passwords
  pg_ctl reload --silent || { echo 'the server does not run: start aries-postgres, and run this script again' >&2; exit 1; }
  # New rules do not end the sessions that the old rules have let in.
  sql "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid <> pg_backend_pid()
    AND (client_port = -1 OR client_addr IN ('127.0.0.1', '::1') OR usename = 'pgautofailover_monitor')" >/dev/null
  if [ "$kind" = monitor ]; then
    sql "SET client_min_messages = warning; $monitor_sql" pg_auto_failover
  else
    sql "$quick_promotion"
    [ "$(sql 'SHOW max_slot_wal_keep_size')" != -1 ] || sql "$(log_limit)"
    admit postgres aries_watcher
    pg_ctl reload --silent
  fi
  is_standby=$(sql 'SELECT pg_is_in_recovery()')
  if [ "$is_standby" = t ]; then
    echo 'This standby is up to date when the script has run on the primary, too.'
  elif [ "$kind" = monitor ]; then
    echo 'This monitor is up to date.'
  else
    sql "$health_check_role"
    sql "$watcher_role"
    echo 'This primary is up to date.'
  fi
}

if [ -e "$PGDATA" ] && [ ! -e "$unfinished" ]; then update_existing; else create; fi
if [ "$role" != monitor ] && [ "$(PGCONNECT_TIMEOUT=5 sql "SELECT to_regnamespace('aries') IS NULL" "$monitor_url" 2>/dev/null)" = t ]; then
  echo "warning: run this script on the monitor's machine, too; until then, today's unit cannot announce a stop" >&2
fi
