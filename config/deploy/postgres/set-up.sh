#!/bin/bash
# Sets up one of three machines for PostgreSQL with synchronous replication and automatic failover (pg_auto_failover).
# Run it once, as the user postgres: see docs/reference/postgresql.md#automatic-failover.
set -euo pipefail

usage='usage: set-up.sh monitor|primary|standby OWN_ADDRESS MONITOR_ADDRESS'
role=${1:?$usage} address=${2:?$usage} monitor=${3:?$usage}
[[ $role =~ ^(monitor|primary|standby)$ ]] || { echo "$usage" >&2; exit 2; }
# The servers use the first one among themselves, and Aries the second.
for name in FAILOVER_PASSWORD STORE_PASSWORD; do
  [[ ${!name:-} =~ ^[A-Za-z0-9]+$ ]] || { echo "set $name to letters and digits, the same on all machines" >&2; exit 2; }
done

export PGDATA=$HOME/aries LC_ALL=C.UTF-8
[ ! -e "$PGDATA" ] || { echo "$PGDATA exists already" >&2; exit 1; }
PATH=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -n 1):$PATH
cd "$HOME"
umask 077
printf "*:*:*:%s:$FAILOVER_PASSWORD\n" autoctl_node pgautofailover_replicator >>.pgpass
options=(--hostname "$address" --auth scram-sha-256 --ssl-self-signed)
sql() { postgres --single -c exit_on_error=on -c log_min_error_statement=panic postgres >/dev/null; }

if [ "$role" = monitor ]; then
  pg_autoctl create monitor "${options[@]}"
  sql <<<"ALTER ROLE autoctl_node PASSWORD '$FAILOVER_PASSWORD'"
  # In milliseconds. A primary that is silent for about 3 s is replaced, even if it was only slow.
  cat >>"$PGDATA/postgresql.conf" <<END
pgautofailover.health_check_period = 500
pgautofailover.health_check_timeout = 500
pgautofailover.health_check_retry_delay = 200
pgautofailover.health_check_max_retries = 1
pgautofailover.node_considered_unhealthy_timeout = 2500
pgautofailover.primary_demote_timeout = 1000
END
  exit
fi

pg_autoctl create postgres "${options[@]}" --monitor "postgres://autoctl_node@$monitor/pg_auto_failover?sslmode=require"
# The standby copies all this.
if [ "$role" = primary ]; then
  sql <<END
ALTER ROLE pgautofailover_replicator PASSWORD '$FAILOVER_PASSWORD'
CREATE ROLE aries LOGIN PASSWORD '$STORE_PASSWORD'
CREATE DATABASE aries OWNER aries
END
  echo 'hostssl aries aries samenet scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
