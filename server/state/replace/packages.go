package replace

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// PackagesToCheck returns the packages whose availability a machine should check before it is replaced, because its successor will have
// to install them. pool is at the successor's generation. The result is nil if the servers store the packages in a lock, or if the
// check would be meaningless because the successor has another system or other package sources.
func PackagesToCheck(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine) []*provisionrv1.Package {
	next := pool.GetSpec()
	if len(next.GetPackages()) == 0 || state.Locked(next) || next.GetMode() == "audit" {
		return nil
	}
	proven := s.Revision(m.GetSpec().GetPool(), m.GetStatus().GetProvenGeneration())
	if proven == nil || !proto.Equal(packageSources(proven.GetSpec()), packageSources(next)) {
		return nil
	}
	d := Decide(s, Slot{Pool: pool, Index: m.GetSpec().GetIndex(), Old: m})
	if d.Adopted || !proto.Equal(baseSystem(m.GetSpec()), baseSystem(d.To)) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(next.GetPackages()), (*provisionrv1.Package).GetAbsent)
}

// baseSystem returns the settings of a machine that decide which packages it has at first, and which mirrors it reads.
func baseSystem(m *provisionrv1.MachineSpec) *provisionrv1.MachineSpec {
	return &provisionrv1.MachineSpec{
		Provider: m.GetProvider(), Network: m.GetNetwork(), Os: m.GetOs(), Image: m.GetImage(),
		Hardware: &provisionrv1.Hardware{Architecture: cmp.Or(m.GetHardware().GetArchitecture(), "amd64")},
	}
}

// packageSources returns the settings of a pool that decide which packages are on offer.
func packageSources(p *provisionrv1.PoolSpec) *provisionrv1.PoolSpec {
	unrelated := func(path string) bool {
		return !slices.ContainsFunc([]string{"/etc/apt/", "/etc/dnf/", "/etc/yum"}, func(dir string) bool { return strings.HasPrefix(path, dir) })
	}
	return &provisionrv1.PoolSpec{
		Repositories: p.GetRepositories(),
		Files:        slices.DeleteFunc(slices.Clone(p.GetFiles()), func(f *provisionrv1.File) bool { return unrelated(f.GetPath()) }),
		Downloads:    slices.DeleteFunc(slices.Clone(p.GetDownloads()), func(d *provisionrv1.Download) bool { return unrelated(d.GetPath()) }),
	}
}

// InstallSubject is the subject of an [InstallWarning].
const InstallSubject = "replacement"

// InstallWarning returns the warning for a machine that is not replaced because its successor could not install the pool's packages.
func InstallWarning(m *provisionrv1.Machine, obstacle string) *provisionrv1.Failure {
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Subject: InstallSubject, Command: "provisionr apply -f POOL.yaml",
		Cause: fmt.Sprintf("%s stays for now, because its replacement could not install the pool's packages: %s", m.GetSpec().GetSlot(), obstacle),
		Next:  "the replacement begins when a repository offers them, or when you apply the pool with packages that are on offer",
	}
}
