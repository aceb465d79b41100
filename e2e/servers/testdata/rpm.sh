#!/bin/bash
# rpm.sh FUNCTION [ARGUMENT...] helps TestRPM on its disposable Debian machines.
set -euo pipefail

# strictly ARGUMENT... is rpm, with warnings as errors.
strictly() {
	rpm --force-debian "$@" 2>&1 | tee rpm.log
	! grep -q ^warning: rpm.log
}

# pack NAME builds and installs a package of the files in root/. Standard input has the rest of its spec.
pack() {
	{
		printf '%s\n' "Name: $1" 'Version: 999' 'Release: 1' 'Summary: test' 'License: none' 'AutoReqProv: no'
		cat
	} >spec
	rpmbuild --quiet -bb --buildroot "$PWD/root" --define '_binary_payload w0.ufdio' --define '_build_id_links none' spec
	strictly --upgrade ~/rpmbuild/RPMS/*/"$1"-999-*.rpm
}

# prepare installs rpm and tells it what dpkg has installed, so that it can check dependencies.
prepare() {
	apt-get -qq update
	apt-get -qq install rpm
	printf '%s\n' 'Provides: systemd, ca-certificates, curl, /bin/sh' %description %files | pack debian
}

# upgrade NAME replaces an installed package by a higher version with the same files and scripts.
upgrade() {
	mkdir -p root
	rpm --query --list "$1" | tar -cP --no-recursion -T - | tar -x -C root
	local scripts='%|POSTIN?{%%post\n%{POSTIN}\n%%preun\n%{PREUN}\n%%postun\n%{POSTUN}\n}|'
	rpm --query --queryformat "%%description\n$scripts%%files\n[%{FILENAMES}\n]" "$1" | pack "$1"
}

"$@"
