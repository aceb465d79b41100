package lock

import (
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
)

// completeRequest adds the pool to a request, and what can be kept of its previous lock, which may be nil.
func (s store) completeRequest(
	ctx context.Context, q *agentv1.ResolvePackages, snapshot *state.Snapshot, p *provisionrv1.Pool, previous *provisionrv1.PackageLock,
) error {
	component, err := desired.PoolComponent(snapshot, p)
	if err != nil {
		return err
	}
	component.Files = nil // They may be large, and have no bearing on the packages.
	if q.Pool, err = proto.Marshal(component); err != nil {
		return err
	}
	lines := state.LockInputs(p.GetSpec())
	in := parseInputs(lines)
	if len(q.Names) == 0 && adopts(snapshot, p) {
		q.Names = ownPackages(in, previous)
	}
	if previous == nil {
		return nil
	}
	kept, err := s.findDownloads(ctx, in, previous.Downloads)
	if err != nil {
		return err
	}
	for _, d := range p.GetSpec().GetDownloads() {
		if kept["sha256:"+d.GetSha256()] != nil || kept["sha512:"+d.GetSha512()] != nil {
			q.StoredDownloads = append(q.StoredDownloads, d.GetPath())
		}
	}
	q.Previous = desired.PackageLock(previous)
	if slices.Equal(aboutRepositories(lines), aboutRepositories(previous.Inputs)) {
		return nil
	}
	return s.withdrawFiles(ctx, q.Previous, in, previous)
}

func aboutRepositories(lines []string) []string {
	return slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(line, "repository") })
}

// withdrawFiles clears the files of a previous lock whose key or suite the inputs no longer name, so that the machine finds them anew.
func (s store) withdrawFiles(ctx context.Context, offered *agentv1.PackageLock, in inputs, previous *provisionrv1.PackageLock) error {
	evidence, err := s.evidenceOf(ctx, previous)
	if err != nil {
		return err
	}
	found, err := s.examine(ctx, in, previous.Packages, evidence)
	for _, p := range offered.Packages {
		if found.stanzas[p.Name] == nil {
			p.Sha256 = nil
		}
	}
	return err
}

// adopts reports whether a pool has adopted machines, whose other packages are not ours to lock or upgrade.
func adopts(s *state.Snapshot, p *provisionrv1.Pool) bool {
	for provider := range s.Providers() {
		if provider.GetSpec().GetStatic() != nil && state.Names(p, provider.GetMetadata().GetName()) {
			return true
		}
	}
	return false
}

// ownPackages returns the names of a pool's packages and of their known dependencies.
func ownPackages(in inputs, previous *provisionrv1.PackageLock) []string {
	names := slices.Sorted(maps.Keys(in.packages))
	for _, p := range previous.GetPackages() {
		if p.Required {
			names = append(names, p.Name)
		}
	}
	return names
}
