// Package differences finds where the machines of a pool differ in their packages or running kernels.
//
// The state holds only a digest of each machine's versions. If a pool has several digests, one machine for each is asked for the versions
// behind it, and the answer is kept in memory. No agent of a pool with one digest is asked.
package differences

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// maxDetails bounds the lines of a difference, maxVersions the versions in a line, and namedRanges the machines after a version.
	maxDetails  = 20
	maxVersions = 4
	namedRanges = 3
)

// In compares the ready machines of a pool, which must have its status. It returns nothing while a change is on its way through the pool.
func (f *Finder) In(ctx context.Context, snapshot *state.Snapshot, pool *provisionrv1.Pool) []*provisionrv1.VersionDifference {
	if s := pool.GetStatus(); s.GetBehind() > 0 || s.GetState() == "progressing" || s.GetState() == "deleting" {
		return nil
	}
	var ready []*provisionrv1.Machine
	for m := range snapshot.MachinesOf(pool.GetMetadata().GetName()) {
		switch s := m.GetStatus(); {
		case state.Living(m) && (s.GetTurn() != nil || s.GetReboot() != nil):
			return nil
		case s.GetPhase() == provisionrv1.Phase_PHASE_READY && s.GetHold() == nil:
			ready = append(ready, m)
		}
	}
	return append(f.inPackages(ctx, pool, ready), inKernels(snapshot, pool.GetMetadata().GetName(), ready)...)
}

// groupBy groups machines in the order of their keys, and leaves out those whose key is empty.
func groupBy(machines []*provisionrv1.Machine, key func(*provisionrv1.Machine) string) (groups [][]*provisionrv1.Machine) {
	byKey := map[string][]*provisionrv1.Machine{}
	for _, m := range machines {
		if k := key(m); k != "" {
			byKey[k] = append(byKey[k], m)
		}
	}
	for _, k := range slices.Sorted(maps.Keys(byKey)) {
		groups = append(groups, byKey[k])
	}
	return groups
}

func namesOf(machines []*provisionrv1.Machine) string {
	names := make([]string, len(machines))
	for i, m := range machines {
		names[i] = m.GetSpec().GetSlot()
	}
	return fold.Brief(names, namedRanges)
}

// whoHas returns a text such as "1.0 on web-1, 2.0 on web-[2-3]".
func whoHas(machines []*provisionrv1.Machine, version func(*provisionrv1.Machine) string) string {
	var parts []string
	for _, group := range groupBy(machines, version) {
		parts = append(parts, version(group[0])+" on "+namesOf(group))
	}
	return strings.Join(shortened(parts, maxVersions), ", ")
}

func shortened(list []string, most int) []string {
	if len(list) <= most {
		return list
	}
	return append(list[:most], fmt.Sprintf("and %d more", len(list)-most))
}

// workflowCommand returns the command that runs a built-in workflow on a pool.
func workflowCommand(workflow, pool string) string {
	return fmt.Sprintf("provisionr workflow install %s && provisionr workflow run %[1]s -p pool=%s", workflow, pool)
}
