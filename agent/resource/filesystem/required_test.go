package filesystem

import (
	"maps"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// expectRequiring applies the pool's requirements resource and checks that exactly the units in want have the systemd drop-in that
// makes them depend on the pool's file systems.
func (m *machine) expectRequiring(pool *agentv1.PoolComponent, want ...string) {
	m.Helper()
	r := requirements{&m.host, &desired.State{Pool: pool}}
	if err := r.Apply(m.Context()); err != nil {
		m.Fatal(err)
	}
	installed, err := r.installed()
	if got := slices.Sorted(maps.Keys(installed)); err != nil || !slices.Equal(got, want) {
		m.Errorf("%v require the file systems (%v), want %v", got, err, want)
	}
}

func poolWithData(services ...string) *agentv1.PoolComponent {
	pool := &agentv1.PoolComponent{Filesystems: []*agentv1.Filesystem{{Path: "/data", Disk: 1}}}
	for _, name := range services {
		pool.Services = append(pool.Services, &agentv1.Service{Name: name})
	}
	return pool
}

func ordinaryService(parts ...string) host.Detail {
	return host.Detail{Unit: host.Unit{Load: "loaded", Active: "active"}, After: []string{"sysinit.target"}, Parts: parts}
}

func TestWhichServicesRequireFilesystems(t *testing.T) {
	m := newMachine(t)
	m.setMounted("vda1")
	for _, unit := range []string{"db@main.service", "ssh.service", "unlisted.service", "unrelated.service"} {
		m.units.SetDetail(unit, ordinaryService())
	}
	m.units.SetDetail("db.service", ordinaryService("db@main.service"))
	m.units.Set("iscsid.service", host.Unit{Load: "loaded"})
	// Process 7 has a file open under /data. The file of process 8 only shares a prefix with that path.
	m.write("proc/7/cgroup", "0::/system.slice/unlisted.service\n")
	m.link("proc/7/fd/3", "/data/table")
	m.write("proc/8/cgroup", "0::/system.slice/unrelated.service\n")
	m.link("proc/8/fd/3", "/database")
	// db is in the manifest, db@main belongs to it, and unlisted uses /data. ssh is exempt to keep the machine reachable, and iscsid
	// because it starts early in the boot, where a disk may need it.
	m.expectRequiring(poolWithData("db.service", "ssh.service", "iscsid.service"), "db.service", "db@main.service", "unlisted.service")
}

func TestFilesystemIsRequiredFromItsFirstMountUntilItIsUnlisted(t *testing.T) {
	m := newMachine(t)
	m.units.SetDetail("db.service", ordinaryService())
	pool := poolWithData("db.service")
	// No unit requires the file system before its first mount.
	m.expectRequiring(pool)
	m.setMounted("vda1")
	m.expectRequiring(pool, "db.service")
	// The requirement stays while the file system is unmounted.
	m.write("proc/1/mountinfo", rootMount)
	m.expectRequiring(pool, "db.service")
	// It is removed when the pool stops listing the file system.
	pool.Filesystems = nil
	m.expectRequiring(pool)
}
