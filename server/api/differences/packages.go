package differences

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	rpmversion "github.com/knqyf263/go-rpm-version"

	"github.com/provisionr/provisionr/internal/machine/debindex"
	"github.com/provisionr/provisionr/internal/machine/distro"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxParameter is the most that a workflow's parameter may hold, in bytes. Packages beyond it are left for a second run.
const maxParameter = 4096

func digestOf(m *provisionrv1.Machine) string { return m.GetStatus().GetFacts().GetPackagesDigest() }

// inPackages returns at most one difference. Architectures are compared apart, because a package may be rebuilt for only one of them.
func (f *Finder) inPackages(ctx context.Context, pool *provisionrv1.Pool, machines []*provisionrv1.Machine) []*provisionrv1.VersionDifference {
	for _, alike := range groupBy(machines, func(m *provisionrv1.Machine) string { return m.GetStatus().GetFacts().GetArchitecture() }) {
		if groups := groupBy(alike, digestOf); len(groups) > 1 {
			if d := comparePackages(pool, slices.Concat(groups...), f.listsOf(ctx, groups)); d != nil {
				return []*provisionrv1.VersionDifference{d}
			}
		}
	}
	return nil
}

// comparePackages takes the known lists by digest. It returns nil if the machines only meet a dependency with different packages.
func comparePackages(pool *provisionrv1.Pool, machines []*provisionrv1.Machine, lists map[string]versions) *provisionrv1.VersionDifference {
	poolName := pool.GetMetadata().GetName()
	names, newest := differing(pool.GetSpec(), lists)
	unknown := slices.DeleteFunc(slices.Clone(machines), func(m *provisionrv1.Machine) bool { return lists[digestOf(m)] != nil })
	d := &provisionrv1.VersionDifference{Subject: "packages"}
	switch {
	case len(names) > 0:
		d.Summary = "The machines of pool " + poolName + " differ in " + text.Count(len(names), "package")
		d.Command = levelCommand(poolName, names, newest)
	case len(unknown) > 0:
		d.Summary, d.Command = "The machines of pool "+poolName+" differ in their packages", "provisionr verify "+poolName
	default:
		return nil
	}
	for _, name := range names[:min(len(names), maxDetails)] {
		d.Details = append(d.Details, name+": "+whoHas(machines, func(m *provisionrv1.Machine) string { return lists[digestOf(m)][name] }))
	}
	if len(names) > maxDetails {
		d.Details = append(d.Details, fmt.Sprintf("and %d more", len(names)-maxDetails))
	}
	if len(unknown) > 0 {
		d.Details = append(d.Details, "the versions on "+namesOf(unknown)+" are not known")
	}
	return d
}

// differing returns the packages that have several versions, the listed ones first, and the newest version of every package.
func differing(spec *provisionrv1.PoolSpec, lists map[string]versions) (names []string, newest versions) {
	newest, differs := versions{}, map[string]bool{}
	for _, list := range lists {
		for name, version := range list {
			if other, seen := newest[name]; seen && other != version {
				differs[name] = true
				if isNewer(spec.GetOs().GetDistribution(), other, version) {
					continue
				}
			}
			newest[name] = version
		}
	}
	for _, p := range spec.GetPackages() {
		if differs[p.Name] {
			names = append(names, p.Name)
			delete(differs, p.Name)
		}
	}
	return append(names, slices.Sorted(maps.Keys(differs))...), newest
}

func isNewer(distribution, a, b string) bool {
	if distro.UsesDnf(distribution) {
		return rpmversion.NewVersion(a).Compare(rpmversion.NewVersion(b)) > 0
	}
	return debindex.Compare(a, b) > 0
}

func levelCommand(pool string, names []string, newest versions) string {
	var targets []string
	size := 0
	for _, name := range names {
		target := name + "=" + newest[name]
		if size += len(target) + 1; size > maxParameter {
			break
		}
		targets = append(targets, target)
	}
	return workflowCommand("level-packages", pool) + " -p " + text.ShellWord("packages="+strings.Join(targets, ","))
}
