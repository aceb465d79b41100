#!/bin/sh
# The machine's side of provisionr cp. Every step can be repeated, because calls are retried when a server fails.
set -eu
umask 077
fail() {
	echo "$1" >&2
	exit 1
}
step=$1 path=$2
shift 2
if [ "$step" = mode ]; then
	[ -f "$path" ] || fail "$path is not a regular file"
	exec stat -L -c %a -- "$path"
fi
name=$1 parts=${TMPDIR:-/var/tmp}/provisionr-$2
shift 2
[ "$step" != clean ] || exec rm -rf -- "$parts"
[ ! -d "$path" ] || path=$path/$name
case $path in */) fail "$path is not a directory" ;; esac
target=$(readlink -f -- "$path") || fail "the directory of $path does not exist"
[ ! -e "$target" ] || [ -f "$target" ] || fail "$path is not a regular file"
mkdir -p "$parts"
[ "$(stat -c %u:%a "$parts")" = "$(id -u):700" ] || fail "$parts belongs to another user"
[ "$step" != part ] || exec cat >"$parts/$1"

# Other users may be able to write beside the target, so the file is prepared from within a private directory.
staged=$(mktemp -d "${target%/*}/.provisionr-XXXXXX")
trap 'rm -rf -- "$staged"' EXIT
cd "$staged"
case $(stat -c %u:%a .) in "$(id -u):"*700) ;; *) fail "$staged belongs to another user" ;; esac
cat "$parts"/* >file
[ "$(sha256sum <file)" = "$1  -" ] || fail "the copy is incomplete: $path was not changed"
if [ -e "$target" ]; then
	chown --reference="$target" file
	chmod --reference="$target" file
else
	chmod "$2" file
fi
sync file
mv -fTZ file "$target"
