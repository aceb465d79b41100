package filesystem

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// TestSELinuxLabels checks that a file system is relabeled after mounting only if it is unlabeled and writable, and that the label of
// the mount point is restored after unmounting.
func TestSELinuxLabels(t *testing.T) {
	for _, c := range []struct {
		currentType, option string
		partition, relabel  bool
	}{
		{currentType: "unlabeled_t", option: "rw", relabel: true},
		{currentType: "unlabeled_t", option: "rw", partition: true, relabel: true},
		{currentType: "unlabeled_t", option: "ro", relabel: false},
		{currentType: "postgresql_db_t", option: "rw", relabel: false},
	} {
		m := newMachine(t)
		m.addDisk("vdb", "", 8)
		hosttest.EnableSELinux(t, m.host, m.commands)
		m.commands.Answer("stat", "system_u:object_r:"+c.currentType+":s0\n")
		err := m.resource(&agentv1.Filesystem{Disk: 1, Partition: c.partition, Options: []string{c.option}}).Apply(t.Context())
		ran := func(line string) bool { return slices.Contains(m.commands.Lines(), line) }
		if err != nil || !ran("chcon -t mnt_t /data") || ran("restorecon -i /data/lost+found /data") != c.relabel {
			t.Errorf("%+v: mounting ran %q: %v", c, m.commands.Lines(), err)
		}
		if err := (&unlisted{host: &m.host}).Apply(t.Context()); err != nil || !ran("restorecon -i /data") {
			t.Errorf("%+v: unmounting ran %q: %v", c, m.commands.Lines(), err)
		}
	}
}

func TestUnlabeledFilesystemDoesNotStayMounted(t *testing.T) {
	m := newMachine(t)
	m.addDisk("vdb", "", 8)
	hosttest.EnableSELinux(t, m.host, m.commands)
	m.commands.Answer("stat", "system_u:object_r:unlabeled_t:s0\n")
	m.commands.Fail("restorecon -i /data/lost+found", 1, "Permission denied")
	err := m.resource(&agentv1.Filesystem{Disk: 1}).Apply(t.Context())
	if unit, _ := m.host.Units.Unit(t.Context(), "data.mount"); err == nil || unit.Active == "active" {
		t.Errorf("the unit is %s and Apply returned %v, want a unit that is not active and an error", unit.Active, err)
	}
}
