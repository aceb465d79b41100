# shellcheck shell=bash
# The shell functions ("verbs") that the commands in tools/long/parts use.

# tests ARGUMENT... runs go test, and prints each result and the log of each failure. The timeout is twice a part's time limit, because a
# test that times out does not clean up.
tests() { tools/pinned gotestsum --format "${FORMAT:-testname}" -- -vet=off -count=1 -timeout 80m "$@"; }

# named VERB prints the arguments that the parts give to a verb.
named() { grep '^[a-z]' tools/long/parts | grep -oP "\b$1 \K[^;]+" | tr ' ' '\n'; }

# machine ARGUMENT... runs tests that need root. Provider tests change host settings and compare them afterwards, so they run one at a time.
machine() { tests -tags machine,long -p 1 -parallel 2 "$@"; }

# pattern reads names such as Pool or Truth/kernel, and prints a go test pattern that matches exactly those tests.
pattern() { sed 's,/,$/^,g; s/.*/^Test&$/' | paste -sd '|'; }

# only 'NAME...' ARGUMENT... calls machine for the named tests. It fails if one of them does not exist, which go test would accept.
only() {
	local record name status=0
	record=$(mktemp)
	GOTESTSUM_JSONFILE=$record machine -run "$(tr ' ' '\n' <<<"$1" | pattern)" "${@:2}" || status=$?
	for name in $1; do
		grep -qF "\"Test\":\"Test$name\"" "$record" || { echo "Test$name did not run" >&2; status=1; }
	done
	rm "$record"
	return "$status"
}

# booted_packages prints the packages whose tests use e2e/harness.
booted_packages() { grep -lF 'harness.Main(' ./e2e/*/main_test.go | xargs dirname; }

# packages_with NAME... prints those of booted_packages that contain one of the named tests.
packages_with() {
	local package names
	names=$(printf '%s\n' "${@%%/*}" | paste -sd '|')
	for package in $(booted_packages); do
		if grep -qE "^func Test($names)\(" "$package"/*_test.go; then echo "$package"; fi
	done
}

# booted NAME... runs the named tests of booted_packages, one package after another.
booted() {
	local packages flags=()
	mapfile -t packages < <(packages_with "$@")
	[ "$*" != WalkOnBootedMachines ] || flags=(-walk-seed "$SEED")
	only "$*" "${packages[@]}" "${flags[@]}"
}

# booted_rest runs the tests and subtests of booted_packages that no part names: two packages at once, each with one test at a time.
# A test that must run alone therefore needs a part.
booted_rest() {
	local packages
	mapfile -t packages < <(booted_packages)
	tests -tags machine,long -p 2 -parallel 1 "${packages[@]}" -skip "$(named booted | pattern)"
}

# guests NAME... runs tests of e2e/guests, one after another.
guests() { only "$*" ./e2e/guests; }

# raced PACKAGE... runs unit tests at full depth under the race detector.
raced() { CGO_ENABLED=1 FORMAT=pkgname tests -race -p 1 "$@"; }

# unraced PACKAGE... runs unit tests without the race detector, which would only make sequential code ten times slower.
unraced() { FORMAT=pkgname tests "$@"; }

# raced_rest calls raced for the packages that no part lists.
raced_rest() {
	local rest
	mapfile -t rest < <(go list ./... | grep -vxF "$(named '(un)?raced' | xargs go list)")
	raced "${rest[@]}"
}
