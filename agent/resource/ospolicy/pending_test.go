package ospolicy_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/ospolicy"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	queryOutput = "var/lib/provisionr-agent/upgrades"
	conf        = "etc/apt/apt.conf.d/52provisionr-unattended-upgrades"
)

// newUpgradeHost returns a fake host with automatic security upgrades, and the resource that installs pending upgrades.
func newUpgradeHost(t *testing.T, distribution string) (host.Host, *hosttest.Commands, converge.Resource) {
	t.Helper()
	h, c, _ := hosttest.New(t)
	s := &desired.State{Machine: &agentv1.MachineComponent{Os: &agentv1.OperatingSystem{Distribution: distribution}}, Pool: &agentv1.PoolComponent{OsPolicy: &agentv1.OsPolicy{UnattendedUpgrades: "security"}}}
	list := ospolicy.New(s, &h)
	if len(list) != 2 || list[1].Name() != "upgrade/packages" {
		t.Fatalf("resources %v", list)
	}
	write(t, &h, "usr/bin/unattended-upgrade", "")
	write(t, &h, "usr/bin/dnf", "")
	if err := list[0].Apply(t.Context()); err != nil && distribution == "debian" {
		t.Fatal(err)
	}
	return h, c, list[1]
}

func backdate(t *testing.T, h host.Host, name string, by time.Duration) {
	t.Helper()
	at := time.Now().Add(-by)
	if err := os.Chtimes(filepath.Join(h.Root, name), at, at); err != nil {
		t.Fatal(err)
	}
}

// Querying for upgrades takes seconds, so it runs only when the result may have changed, and at most once an hour.
func TestUpgradeQueriesAreRateLimited(t *testing.T) {
	for _, c := range []struct {
		name                       string
		policyAge, queryAge        time.Duration
		neverQueried, listsChanged bool
		wantQueries                int
	}{
		{name: "a new machine waits an hour", policyAge: time.Minute, neverQueried: true, listsChanged: true, wantQueries: 0},
		{name: "first query", policyAge: 2 * time.Hour, neverQueried: true, wantQueries: 1},
		{name: "queried within the hour", policyAge: 48 * time.Hour, queryAge: time.Minute, listsChanged: true, wantQueries: 0},
		{name: "package lists changed", policyAge: 48 * time.Hour, queryAge: 2 * time.Hour, listsChanged: true, wantQueries: 1},
		{name: "nothing changed", policyAge: 48 * time.Hour, queryAge: 2 * time.Hour, wantQueries: 0},
		{name: "last query is over a day old", policyAge: 48 * time.Hour, queryAge: 25 * time.Hour, wantQueries: 1},
		{name: "policy changed after the query", policyAge: time.Hour, queryAge: 2 * time.Hour, wantQueries: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, commands, r := newUpgradeHost(t, "debian")
			commands.Answer("systemd-run", "")
			backdate(t, h, conf, c.policyAge)
			if !c.neverQueried {
				write(t, &h, queryOutput, "")
				backdate(t, h, queryOutput, c.queryAge)
			}
			if c.listsChanged {
				write(t, &h, "var/lib/apt/lists/deb_Packages", "")
			}
			if _, err := r.Check(t.Context()); err != nil {
				t.Fatal(err)
			}
			if got := commands.Lines(); len(got) != c.wantQueries {
				t.Errorf("ran %q, want %d queries", got, c.wantQueries)
			}
		})
	}
}

// Pending upgrades are reported as an interruption before they are installed. They are retried if the package manager is locked, but
// not after a real failure.
func TestUpgradesTakeTheirTurn(t *testing.T) {
	for _, test := range []struct{ distribution, queryOutput, wantDiff, wantCommand string }{
		{"debian", "Starting unattended upgrades script\nPackages that will be upgraded: libssl3 openssl\nWriting dpkg log\n", "upgrade 2 packages: libssl3, openssl", "/usr/bin/unattended-upgrade --verbose"},
		{"fedora", "\nopenssl.x86_64   1:3.2.2-5.fc40   updates\nObsoleting Packages\na.noarch 1 updates\n", "upgrade openssl", "dnf-automatic --installupdates"},
		{"rocky", "\nopenssl.x86_64   1:3.2.2-6.el9   baseos\n", "upgrade openssl", "dnf-automatic --installupdates"},
		{"amzn", "\nopenssl.x86_64   1:3.2.2-1.amzn2023   amazonlinux\n", "upgrade openssl", "dnf --assumeyes upgrade --security --releasever=latest"},
	} {
		t.Run(test.distribution, func(t *testing.T) {
			h, commands, r := newUpgradeHost(t, test.distribution)
			output := "Lock could not be acquired"
			commands.On("systemd-run", func(c hosttest.Call) (host.Result, error) {
				const log = "var/lib/provisionr-agent/upgrade.log"
				if strings.Contains(c.Line, "--pipe") || !strings.Contains(c.Line, log) {
					t.Errorf("ran %q, want the output in %s", c.Line, log)
				}
				write(t, &h, log, output)
				return host.Result{Exit: 1}, nil
			})
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("before an answer: %v, %v", d, err)
			}
			write(t, &h, queryOutput, test.queryOutput)
			d, err := r.Check(t.Context())
			what, err2 := changetest.Interrupts(t.Context(), r)
			if err != nil || err2 != nil || d.Diff != test.wantDiff || what != test.wantDiff {
				t.Errorf("pending: %q, %v; interrupts %q, %v", d.Diff, err, what, err2)
			}
			if err := r.Apply(t.Context()); !errs.Is(err, errs.Unavailable) {
				t.Errorf("Apply while locked = %v, want Unavailable", err)
			}
			if d, _ := r.Check(t.Context()); d.Empty() {
				t.Error("the upgrade is not pending after a lock failure")
			}
			output = "Package a has conffile prompt and needs to be upgraded manually"
			if err := r.Apply(t.Context()); err == nil || !strings.Contains(err.Error(), "needs to be upgraded manually") {
				t.Errorf("Apply = %v, want the message about upgrading manually", err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("Check after the failure = %v, %v, want no diff", d, err)
			}
			if got := commands.Lines(); !strings.HasSuffix(got[len(got)-1], test.wantCommand) {
				t.Errorf("ran %q, want %q last", got, test.wantCommand)
			}
		})
	}
}

// If the operator has chosen a release in /etc/dnf/vars/releasever, the agent must not override it with --releasever=latest.
func TestAmazonLinuxStaysAtANamedRelease(t *testing.T) {
	h, commands, r := newUpgradeHost(t, "amzn")
	commands.Answer("systemd-run", "")
	write(t, &h, "etc/dnf/vars/releasever", "2023.9.20251117\n")
	write(t, &h, queryOutput, "")
	backdate(t, h, queryOutput, 2*time.Hour)
	if _, err := r.Check(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(commands.Lines(), "\n")
	if !strings.Contains(got, "check-update --security\n") || !strings.HasSuffix(got, "upgrade --security") {
		t.Errorf("want a query and an upgrade without --releasever, but ran\n%s", got)
	}
}
