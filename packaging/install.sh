# What `aries setup` runs as root, in a folder of its own. The first argument names one of these functions.
export DEBIAN_FRONTEND=noninteractive LC_ALL=C PATH=/usr/sbin:/usr/bin:/sbin:/bin
# On Ubuntu, needrestart would restart the machine's other services.
export NEEDRESTART_SUSPEND=1
wait_s=600

discard() {
  rm -rf aries aries.deb
}

# The arguments are the archive of src/packaging/install.ts, and those of Node and npm, whose names are their SHA-256 hashes.
assemble() {
  discard
  find . -type f -name 'part.*' -mmin +60 -delete
  find . -type f ! -name 'part.*' ! -name log ! -name "$2" ! -name "$3" -delete
  printf '%s  %s\n' "$2" "$2" "$3" "$3" | sha256sum --check --quiet
  mkdir -m 700 aries
  tar -xzf "$1" -C aries --touch --no-same-owner --no-overwrite-dir --warning=no-unknown-keyword
  sh aries/usr/lib/aries/node_modules/aries/packaging/assemble.sh aries "$2" "$3" none
}

# apt waits only for the lock of dpkg, and not for those of its lists and downloads.
patiently() {
  end_s=$(($(date +%s) + wait_s))
  until "$@"; do
    tail -n 5 log | grep -q '^E: Could not get lock' && [ "$(date +%s)" -lt $end_s ] || return 1
    sleep 2
  done
}

unpack() {
  rm -rf aries
  # After a power cut, apt refuses to work until dpkg has finished what it began.
  [ -z "$(ls /var/lib/dpkg/updates)" ] || dpkg --force-confold --configure --pending || true
  lacking=
  for name in $(dpkg-deb --show --showformat '${Depends} ${Recommends}' aries.deb | sed 's/([^)]*)//g; s/,//g'); do
    dpkg-query --show --showformat '${db:Status-Status}\n' "$name" 2>/dev/null | grep -qx installed || lacking="$lacking $name"
  done
  # A failure may concern a source that is not needed.
  [ -z "$lacking" ] || patiently apt-get update || true
  patiently apt-get install --yes --quiet --reinstall --allow-downgrades --no-remove --no-install-recommends \
    -o DPkg::Lock::Timeout=$wait_s -o Dpkg::Options::=--force-confold -o Dpkg::Use-Pty=0 ./aries.deb $lacking
  discard
}

# A run whose connection was lost may still be at work. It goes on, because it writes to the log only.
exec 9<.
flock 9
: >log
set +e
(set -e; "$@") </dev/null >>log 2>&1 9<&-
status=$?
[ $status -eq 0 ] || { discard; tail -n 20 log >&2; }
exit $status
