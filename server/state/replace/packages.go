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

// PackagesToCheck returns the packages that a machine's successor in the given generation of its pool must get from the repositories. It
// returns none if the servers keep them, or if the machine cannot speak for its successor because that has another system or other sources.
func PackagesToCheck(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine) []*provisionrv1.Package {
	next := pool.GetSpec()
	if len(next.GetPackages()) == 0 || next.GetPackageLock() != "" || next.GetMode() == "audit" {
		return nil
	}
	proven := s.Revision(m.GetSpec().GetPool(), m.GetStatus().GetProvenGeneration())
	if proven == nil || !proto.Equal(packageSources(proven.GetSpec()), packageSources(next)) {
		return nil
	}
	d := Decide(s, Slot{Pool: pool, Index: m.GetSpec().GetIndex(), Old: m})
	if d.Adopted || !proto.Equal(system(m.GetSpec()), system(d.To)) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(next.GetPackages()), (*provisionrv1.Package).GetAbsent)
}

// system returns the settings of a machine that decide which packages it has at first, and which mirrors it reads.
func system(m *provisionrv1.MachineSpec) *provisionrv1.MachineSpec {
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

// InstallWarning returns the warning of a machine that stays because of an obstacle to the installation of its successor.
func InstallWarning(m *provisionrv1.Machine, obstacle string) *provisionrv1.Failure {
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Subject: InstallSubject, Command: "provisionr apply -f POOL.yaml",
		Cause: fmt.Sprintf("%s stays for now, because its replacement could not install the pool's packages: %s", m.GetSpec().GetSlot(), obstacle),
		Next:  "the replacement begins when a repository offers them, or when you apply the pool with packages that are on offer",
	}
}
