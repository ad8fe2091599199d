#!/bin/sh
# Usage: assemble.sh FOLDER NODE.tgz NPM.tgz COMPRESSION
# Adds Node and npm to the files of src/packaging/deb.ts, and builds FOLDER.deb.
set -e
umask 022
payload=$1/usr/lib/aries
libexec=$payload/libexec
npm=$payload/node_modules/npm
mkdir "$libexec" "$npm"

# npm dates all files to 1985.
unpack() { tar -xz --touch --no-same-owner --no-same-permissions "$@"; }
# Not in bin/, where they would hide the machine's own from a user who adds that to PATH.
unpack -f "$2" -C "$libexec" --transform 's,.*/,,' package/bin/node package/LICENSE package/package.json
unpack -f "$3" -C "$npm" --strip-components=1
ln -s ../node_modules/npm/bin/npm-cli.js "$libexec/npm"
ln -s ../node_modules/npm/bin/npx-cli.js "$libexec/npx"
chmod +x "$libexec/node" "$libexec/npm" "$libexec/npx"
echo update-notifier=false >"$npm/npmrc"

license() {
  printf '\n---\n\n%s %s\n\n' "$1" "$(grep -Pom 1 '"version": *"\K[^"]+' "$2/package.json")"
  cat "$2/LICENSE"
}
{ license Node.js "$libexec"; license npm "$npm"; } >>"$payload/LICENSES"
rm "$libexec/LICENSE" "$libexec/package.json"
cp "$payload/LICENSES" "$1/usr/share/doc/aries/copyright"

sed -i "1a Installed-Size: $(du -sk --apparent-size "$1" | cut -f 1)" "$1/DEBIAN/control"
chmod -R u+w,go=rX,ug-s "$1"
# It first writes all of the package to a temporary file, and /tmp may be small, or in memory.
TMPDIR=$(dirname "$1") dpkg-deb --root-owner-group "-Z$4" -z6 --build "$1" "$1.deb"
