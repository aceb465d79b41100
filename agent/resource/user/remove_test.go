package user_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/user"
	"github.com/provisionr/provisionr/e2e/support/need"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var absentBob = &agentv1.User{Name: "bob", Absent: true}

// withBobsHome returns a machine on which bob, who has the UID 1001, owns his home directory.
func withBobsHome(t *testing.T) *machine {
	m := newMachine(t)
	need.Available(t, "the right to change owners", os.Chown(m.host.Root+"/home/bob", 1001, 1001))
	return m
}

func TestWhoGetsARemovedAccountsUID(t *testing.T) {
	for name, c := range map[string]struct {
		next           *agentv1.User
		gets, conflict bool
	}{
		"another account":      {next: &agentv1.User{Name: "eve"}},
		"the same again":       {next: &agentv1.User{Name: "bob"}, gets: true},
		"the heir of its home": {next: &agentv1.User{Name: "eve", Home: "/home/bob", Uid: 1001}, gets: true},
		"one that asks for it": {next: &agentv1.User{Name: "eve", Uid: 1001}, conflict: true},
	} {
		m := withBobsHome(t)
		m.mustConverge(m.resources(absentBob)[0])
		m.commands.Reset()
		err := m.resources(c.next)[0].Apply(t.Context())
		gets, held := strings.Contains(strings.Join(m.commands.Lines(), " "), "--uid 1001"), strings.Contains(m.read("etc/passwd"), "removed-1001")
		if gets != c.gets || held == c.gets || errs.Is(err, errs.Conflict) != c.conflict {
			t.Errorf("%s: ran %q with the result %v", name, m.commands.Lines(), err)
		}
	}
}

func TestTheUIDOfAnOrphanedHomeIsPassedOver(t *testing.T) {
	m := withBobsHome(t)
	m.write("etc/passwd", "ada:x:1000:1000::/home/ada:/bin/sh\n")
	m.mustConverge(m.resources(&agentv1.User{Name: "eve"})[0])
	if got := m.commands.Lines()[0]; !strings.Contains(got, "--uid 1002") {
		t.Errorf("ran %q, want the UID after that of /home/bob", got)
	}
}

// Safeguard: A service that runs as a removed account is reported, and not killed.
func TestAServiceOfAnAbsentAccountIsReported(t *testing.T) {
	m := newMachine(t)
	m.write("proc/7/cgroup", "0::/system.slice/shop.service\n")
	m.write("proc/7/status", "Name: shop\nUid: 1001\nGid: 1\n")
	list := m.resources(absentBob)
	m.mustConverge(list[0])
	err := list[len(list)-1].Apply(t.Context())
	if ran := strings.Join(m.commands.Lines(), "; "); !errs.Is(err, errs.Conflict) || strings.Contains(ran, "kill") {
		t.Errorf("ran %q with the result %v, want a conflict and no signal", ran, err)
	}
}

func TestAnAccountThatAPackageTookOverStays(t *testing.T) {
	m := withAda(t)
	m.write("lib/systemd/system/ada.service", "[Service]\nUser=ada\n")
	if diff := m.unlistAll("ada"); !strings.Contains(diff, "a package needs it") || !strings.Contains(m.read("etc/passwd"), "ada:") {
		t.Errorf("diff = %q, want the account to stay", diff)
	}
}

func TestWhichAccountsWaitForPackages(t *testing.T) {
	for name, c := range map[string]struct {
		account *agentv1.User
		lock    *agentv1.PackageLock
		waits   bool
	}{
		"a missing one":             {account: &agentv1.User{Name: "redis"}, waits: true},
		"an existing one":           {account: &agentv1.User{Name: "bob"}},
		"one that lacks a group":    {account: &agentv1.User{Name: "bob", Groups: []string{"docker"}}, waits: true},
		"an admin":                  {account: &agentv1.User{Name: "ops", Admin: true}},
		"an admin before the lock":  {account: &agentv1.User{Name: "ops", Admin: true}, lock: &agentv1.PackageLock{}, waits: true},
		"an admin like the package": {account: &agentv1.User{Name: "redis", Admin: true}, waits: true},
	} {
		pool := &agentv1.PoolComponent{Users: []*agentv1.User{c.account}, Packages: []*agentv1.Package{{Name: "redis-server"}}, PackageLock: c.lock}
		traits := user.New(&desired.State{Pool: pool}, &newMachine(t).host)[0].Traits()
		if slices.Contains(traits.After, "package/all") != c.waits || slices.Contains(traits.Regardless, "package") == c.waits {
			t.Errorf("%s: after %q, regardless of %q, want it to wait: %t", name, traits.After, traits.Regardless, c.waits)
		}
	}
}

func TestKeysInThePoolsFilesStay(t *testing.T) {
	m := withAda(t)
	pool := &agentv1.PoolComponent{Users: []*agentv1.User{{Name: "ada"}}, Files: []*agentv1.File{{Path: "/home/ada/.ssh/authorized_keys"}}}
	m.write("home/ada/.ssh/authorized_keys", "ssh-ed25519 LISTED\n")
	if change, err := user.New(&desired.State{Pool: pool}, &m.host)[0].Check(t.Context()); err != nil || !change.Empty() {
		t.Errorf("got %q, %v, want no difference", change.Diff, err)
	}
}
