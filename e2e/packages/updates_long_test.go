//go:build machine && long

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

// oldOpenSSL installs the archive's oldest OpenSSL, and starts a service whose child process uses it. Its last line is the newest version.
const oldOpenSSL = `
apt-get -qq update
versions=$(apt-cache madison libssl3 | awk '{print $3}')
old=$(echo "$versions" | tail -1)
apt-get -qq install --allow-downgrades libssl3=$old openssl=$old >&2
systemd-run --unit=tls sh -c 'openssl s_server -quiet -nocert -accept 127.0.0.1:4433; exit'
echo "$versions" | head -1`

// TestUpdates follows a real security update of OpenSSL on a machine in audit mode.
func TestUpdates(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t)
	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(harness.PlainPoolManifest, 2, "")), "--yes")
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
	older := append(doctest.Args(t, "how-to/pools/updates.md: updates --package", "3.0.17-1~deb12u2", sh(oldOpenSSL)), "plain-1")

	// Asking writes neither a file nor the log, and runs apt once.
	sh(`printf '#!/bin/sh\necho ran >>/run/apt-runs\nexec /usr/bin/apt-cache "$@"' >/usr/local/bin/apt-cache; chmod +x /usr/local/bin/apt-cache; touch /run/mark`)
	expect(2, `(?s)libssl3 +openssl .* older, security +plain-1.*plain-1 +older`, older...)
	expect(1, `(?s)plain-1 +security update pending.*plain-2 +unknown .*lists are missing`, "updates", "plain")
	expect(2, `"security": +true`, "updates", "plain-1", "-o", "json")
	d.Eventually("questions leave the log as it is", time.Minute, func() error {
		before := logIndex(d)
		expect(0, "not installed on 2", "updates", "--package", "nothing")
		if after := logIndex(d); after != before {
			return fmt.Errorf("it went from %s to %s", before, after)
		}
		return nil
	})
	d.StartPrometheus(t).WaitForResult(`ALERTS{alertname="ProvisionrSecurityUpdatesPending", pool="plain", alertstate="firing"}`)
	if got := sh(`cat /run/apt-runs; find / -xdev ! -type d -cnewer /run/mark ! -path '/var/log/journal/*' ! -path '/var/lib/chrony/*'`); got != "ran" {
		t.Errorf("runs of apt, and changed files:\n%s", got)
	}

	// A refresh that fails makes no list younger.
	const times = "stat -c %z /var/lib/apt/lists/*Release"
	if before, after := sh(times), sh("unshare --net apt-get -qq -o Acquire::Retries=0 update >&2 || true; "+times); before != after {
		t.Errorf("the lists were of\n%s\nand are of\n%s", before, after)
	}
	if before, after := sh(times), sh("apt-get -qq update; "+times); slices.ContainsFunc(strings.Split(before, "\n"), func(old string) bool {
		return strings.Contains(after, old)
	}) {
		t.Errorf("a list that was found current kept its age:\n%s", after)
	}
	sh("rm /var/lib/apt/lists/*_*")
	expect(1, `plain-1 +unknown`, "updates")
	expect(2, `plain-1 +older`, older...)

	sh("apt-get -qq update; apt-get -qq install libssl3 openssl")
	expect(2, `plain-1 +restart pending`, older...)
	expect(2, `(?s)"systemd-journald.service",\s+"file": +"\S+/libcrypto.so.3".*"tls.service"`, append(older, "-o", "json")...)
	d.CLI("machine", "reboot", "plain-1", "--yes")
	d.Eventually("no replaced code runs", 3*time.Minute, func() error {
		_, err := d.TryCLI(older...)
		return err
	})
	expect(0, `plain-1 +no update pending`, "updates", "plain-1", "--package", "openssl")
	sh("touch -d '9 days ago' /var/lib/apt/lists/*Release")
	expect(1, `plain-1 +unknown .* over a week old`, "updates", "plain-1", "--package", "openssl")
}

// logIndex returns the index of the last entry of the log that the server has applied.
func logIndex(d *harness.Cluster) string {
	members := d.CLI("cluster", "members", "-o", "json")
	index := regexp.MustCompile(`"applied\w*": +"?\d+`).FindString(members)
	if index == "" {
		d.T.Fatalf("no index in %s", members)
	}
	return index
}
