package filesystem

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// interrupts returns r's description of how its change would disturb running services, or "" if it would not.
func interrupts(t *testing.T, r converge.Resource) string {
	t.Helper()
	what, err := changetest.Interrupts(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return what
}

func TestWhatAMountInterrupts(t *testing.T) {
	m := newMachine(t)
	m.addDisk("vdb", "", 8)
	want := &agentv1.Filesystem{Disk: 1}
	r := m.resource(want)
	if got := interrupts(t, r); got != "" {
		t.Errorf("a mount on an empty directory interrupts %q, want nothing", got)
	}
	m.write("data/db/x", "")
	if got := interrupts(t, r); !strings.HasPrefix(got, "mount over what is in /data under ") {
		t.Errorf("a mount over data interrupts %q, want the services", got)
	}
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := interrupts(t, r); got != "" {
		t.Errorf("restoring a lost mount interrupts %q, want nothing", got)
	}
	m.setMounted("vdb")
	want.Options = []string{"noatime"}
	if got := interrupts(t, m.resource(want)); !strings.HasPrefix(got, "mount /data again under ") {
		t.Errorf("new options interrupt %q, want a remount", got)
	}
}

// Changing only a mount unit's ordering at boot needs no remount, and so no turn (permission to interrupt services).
func TestMountOfAnEarlierReleaseIsOrderedWithoutATurn(t *testing.T) {
	m := newMachine(t)
	m.addDisk("vdb", "", 8)
	r := m.resource(&agentv1.Filesystem{Disk: 1})
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.setMounted("vdb")
	const name = "etc/systemd/system/data.mount"
	unit, err := conffile.ReadOptional(r.(*filesystem).host, "/"+name, maxTable)
	if err != nil {
		t.Fatal(err)
	}
	m.write(name, strings.Replace(string(unit), beforeServices, "", 1))
	if diff, turn := check(t, r), interrupts(t, r); !strings.Contains(diff, "+Before=local-fs.target") || turn != "" {
		t.Errorf("got the difference %q, which interrupts %q; want a new ordering and no interruption", diff, turn)
	}
}

// /mnt becomes a mount that waits for the network, so /mnt/data cannot be ordered before local-fs.target. That too changes only the
// ordering.
func TestMountBelowALateOneIsReorderedWithoutATurn(t *testing.T) {
	m := newMachine(t)
	m.addDisk("vdb", "", 8)
	m.units.Set("mnt-data.mount", host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	r := m.resource(&agentv1.Filesystem{Path: "/mnt/data", Disk: 1})
	if err := r.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	m.setMountedAt("vdb", "/mnt/data")
	m.write("etc/fstab", "/dev/sdz1 /mnt auto nofail,_netdev 0 2\n")
	diff, turn := check(t, r), interrupts(t, r)
	if !strings.Contains(diff, "-Before=local-fs.target") || !strings.Contains(diff, "+DefaultDependencies=no") || turn != "" {
		t.Errorf("got the difference %q, which interrupts %q; want a new ordering and no interruption", diff, turn)
	}
}
