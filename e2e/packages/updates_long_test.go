//go:build machine

package packages

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// installOldOpenSSL is a script that installs the oldest available OpenSSL, and starts a service whose child process uses it. It prints
// the newest available version.
const installOldOpenSSL = `
apt-get -qq update
versions=$(apt-cache madison libssl3 | awk '{print $3}')
old=$(echo "$versions" | tail -1)
apt-get -qq install --allow-downgrades libssl3=$old openssl=$old >&2
systemd-run --unit=tls sh -c 'openssl s_server -quiet -nocert -accept 127.0.0.1:4433; exit'
echo "$versions" | head -1`

// TestUpdates checks what `provisionr updates` reports before and after a real security update of OpenSSL, on a machine in audit mode.
// The command exits with 0 if nothing is pending, 2 if something is, and 1 if the answer is unknown.
func TestUpdates(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	// The subject is an unlocked pool, whose machines never fetch package lists for a query.
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, 2, "packageLock: none")), "--yes")
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, 2, "mode: audit")), "--yes")
	sh := func(script string) string {
		return strings.TrimSpace(d.CLI("exec", "plain-1", "--", "sh", "-ec", script))
	}
	expect := func(code int, pattern string, args ...string) {
		t.Helper()
		began := time.Now()
		out, err := d.TryCLI(args...)
		t.Logf("%s took %s:\n%s", args, time.Since(began), out)
		got := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			got = exit.ExitCode()
		}
		if got != code || !regexp.MustCompile(pattern).MatchString(out) {
			t.Errorf("%v, want exit code %d and %s", err, code, pattern)
		}
	}
	olderThanArgs := append(doctest.Args(t, "how-to/pools/updates.md: updates --package", "3.0.17-1~deb12u2", sh(installOldOpenSSL)), "plain-1")

	// Queries must change neither the machine's files nor the Raft log, and must run apt-cache only once. This wrapper counts its runs.
	sh(`printf '#!/bin/sh\necho ran >>/run/apt-runs\nexec /usr/bin/apt-cache "$@"' >/usr/local/bin/apt-cache; chmod +x /usr/local/bin/apt-cache; touch /run/mark`)
	expect(2, `(?s)libssl3 +openssl .* older, security +plain-1.*plain-1 +older`, olderThanArgs...)
	expect(1, `(?s)plain-1 +security update pending.*plain-2 +unknown .*lists are missing`, "updates", "plain")
	expect(2, `"security": +true`, "updates", "plain-1", "-o", "json")
	d.Eventually("a query adds nothing to the Raft log", time.Minute, func() error {
		before := logIndex(d)
		expect(0, "not installed on 2", "updates", "--package", "nothing")
		if after := logIndex(d); after != before {
			return fmt.Errorf("it went from %s to %s", before, after)
		}
		return nil
	})
	d.StartPrometheus(t).WaitForResult(`ALERTS{alertname="ProvisionrSecurityUpdatesPending", pool="plain", alertstate="firing"}`)
	if got := sh(`cat /run/apt-runs; find / -xdev ! -type d -cnewer /run/mark ! -path '/var/log/journal/*' ! -path '/var/lib/chrony/*'`); got != "ran" {
		t.Errorf("want one run of apt-cache and no changed files, got:\n%s", got)
	}

	// A failed apt-get update must leave the lists' change times alone, and a successful one must renew them all.
	const times = "stat -c %z /var/lib/apt/lists/*Release"
	if before, after := sh(times), sh("unshare --net apt-get -qq -o Acquire::Retries=0 update >&2 || true; "+times); before != after {
		t.Errorf("a failed update changed the lists' times from\n%s\nto\n%s", before, after)
	}
	if before, after := sh(times), sh("apt-get -qq update; "+times); slices.ContainsFunc(strings.Split(before, "\n"), func(old string) bool {
		return strings.Contains(after, old)
	}) {
		t.Errorf("a successful update did not renew the time of every list:\n%s", after)
	}
	// Without package lists, pending updates are unknown, but installed versions can still be compared.
	sh("rm /var/lib/apt/lists/*_*")
	expect(1, `plain-1 +unknown`, "updates")
	expect(2, `plain-1 +older`, olderThanArgs...)

	// After the upgrade, services still run the old library until the machine reboots.
	sh("apt-get -qq update; apt-get -qq install libssl3 openssl")
	expect(2, `plain-1 +restart pending`, olderThanArgs...)
	expect(2, `(?s)"systemd-journald.service",\s+"file": +"\S+/libcrypto.so.3".*"tls.service"`, append(olderThanArgs, "-o", "json")...)
	d.CLI("machine", "reboot", "plain-1", "--yes")
	d.Eventually("no replaced code runs", 3*time.Minute, func() error {
		_, err := d.TryCLI(olderThanArgs...)
		return err
	})
	expect(0, `plain-1 +no update pending`, "updates", "plain-1", "--package", "openssl")
	sh("touch -d '9 days ago' /var/lib/apt/lists/*Release")
	expect(1, `plain-1 +unknown .* over a week old`, "updates", "plain-1", "--package", "openssl")
}

// logIndex returns the index of the last Raft log entry that the server has applied.
func logIndex(d *harness.Cluster) string {
	members := d.CLI("cluster", "members", "-o", "json")
	index := regexp.MustCompile(`"applied\w*": +"?\d+`).FindString(members)
	if index == "" {
		d.T.Fatalf("no index in %s", members)
	}
	return index
}
