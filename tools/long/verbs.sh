# shellcheck shell=bash
# The verbs of tools/long/parts.

# tests ARGUMENT... shows each test as it ends, and what it logged if it fails. A test that times out cleans nothing up, so the limit is
# twice that of a part.
tests() { tools/pinned gotestsum --format "${FORMAT:-testname}" -- -vet=off -count=1 -timeout 80m "$@"; }

# named VERB prints the arguments that the parts give to a verb.
named() { grep '^[a-z]' tools/long/parts | grep -oP "\b$1 \K[^;]+" | tr ' ' '\n'; }

# machine ARGUMENT... runs tests that need root. Providers change settings of the host and compare them in the end: one at a time.
machine() { tests -tags machine,long -p 1 -parallel 2 "$@"; }

# pattern reads names such as Pool or Truth/kernel, and prints what selects exactly those tests.
pattern() { sed 's,/,$/^,g; s/.*/^Test&$/' | paste -sd '|'; }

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
	machine "${packages[@]}" -run "$(printf '%s\n' "$@" | pattern)" "${flags[@]}"
}

# booted_rest runs the tests and subtests of booted_packages that no part names: two packages at once, each with one test at a time.
# A test that must run alone therefore needs a part.
booted_rest() {
	local packages
	mapfile -t packages < <(booted_packages)
	tests -tags machine,long -p 2 -parallel 1 "${packages[@]}" -skip "$(named booted | pattern)"
}

# guests NAME... runs tests of e2e/guests, one after another.
guests() { machine ./e2e/guests -run "$(printf '%s\n' "$@" | pattern)"; }

# raced PACKAGE... runs unit tests at full depth under the race detector.
raced() { CGO_ENABLED=1 FORMAT=pkgname tests -race -p 1 "$@"; }

# unraced PACKAGE... is for sequential code, on which the detector would only spend ten times as long.
unraced() { FORMAT=pkgname tests "$@"; }

# raced_rest is raced for the packages that no part names.
raced_rest() {
	local rest
	mapfile -t rest < <(go list ./... | grep -vxF "$(named '(un)?raced' | xargs go list)")
	raced "${rest[@]}"
}
