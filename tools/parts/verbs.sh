# shellcheck shell=bash
# The shell functions ("verbs") that the commands of the parts use.

# needs COMMAND... ends the part as blocked by the environment if the command fails.
needs() { "$@" || exit 77; }

# tests ARGUMENT... runs go test, and prints each result and the log of each failure. The timeout is twice a part's time limit, because a
# test that times out does not clean up.
tests() { tools/pinned gotestsum --format "${FORMAT:-testname}" -- -vet=off -count=1 -timeout 80m "$@"; }

# raced PACKAGE... runs unit tests under the race detector.
raced() { CGO_ENABLED=1 FORMAT=pkgname tests -race -p 1 "$@"; }

# unraced PACKAGE... runs unit tests without the race detector, which would only make sequential code ten times slower.
unraced() { FORMAT=pkgname tests "$@"; }

# raced_rest calls raced for the packages that no part lists.
raced_rest() {
	local rest
	mapfile -t rest < <(go list ./... | grep -vxF "$(grep -oP '^long .* (un)?raced \K.+' tools/parts/list | xargs go list)")
	raced "${rest[@]}"
}
