#!/bin/bash
# Builds a vendor's apt repository with the program $2 in the directory $1/www, and prints the vendor's keys. Next to the repository's
# InRelease lies InRelease.expired, whose key was valid when it signed and has expired since.
set -euo pipefail
install -D "$2" "$1/app/usr/bin/app"
cd "$1"
export GNUPGHOME=$PWD/gpg
mkdir -m 700 gpg
trap 'gpgconf --kill gpg-agent' EXIT

index=main/binary-$(dpkg --print-architecture)/Packages
install -d app/DEBIAN "www/dists/stable/${index%/*}"
printf 'Package: app\nVersion: 1.0\nArchitecture: all\nMaintainer: Vendor <vendor@example.com>\nDescription: app\n' >app/DEBIAN/control
dpkg-deb --root-owner-group -Zgzip --build app www/app.deb >/dev/null
sum() { sha256sum <"$1" | cut -c1-64; }
printf '%s\nFilename: app.deb\nSize: %s\nSHA256: %s\n' "$(cat app/DEBIAN/control)" "$(wc -c <www/app.deb)" "$(sum www/app.deb)" \
	>"www/dists/stable/$index"
cd www/dists/stable
release=$(printf 'Suite: stable\nComponents: main\nDate: %s\nSHA256:\n %s %s %s' "$(date -Ru)" "$(sum "$index")" "$(wc -c <"$index")" "$index")

# sign NAME LIFETIME signs the release, a week ago, with a new key.
sign() {
	local gpg=(gpg --quiet --batch --no-auto-check-trustdb --logger-file "$GNUPGHOME/log" --faked-system-time "$(date -d '7 days ago' +%s)!")
	"${gpg[@]}" --passphrase '' --quick-gen-key "$1@example.com" ed25519 sign "$2"
	"${gpg[@]}" --local-user "$1@example.com" --clearsign <<<"$release"
}
sign current never >InRelease
sign expired 1d >InRelease.expired
gpg --armor --export
