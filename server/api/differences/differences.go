// Package differences finds where the machines of a pool differ: in their packages, running kernels, accounts, listening ports or units.
//
// The state stores only a digest of each machine's package versions, and one of its survey, which has the accounts, ports and units. If
// a pool has several digests, one machine per digest is queried for its full list, which is cached in memory. If all machines have the
// same digests, no agent is queried.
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
	// maxDetails bounds the lines that describe a difference, maxVersions the versions in a line, and namedRanges the ranges of machine
	// names, such as web-[2-3], that are listed for a version.
	maxDetails  = 20
	maxVersions = 4
	namedRanges = 3
)

// In returns the differences between the ready machines of a pool, ignoring machines on hold. pool.Status must be set. In returns nil
// while the pool is changing, or a machine is being interrupted or rebooted, because differences are expected then.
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
	return slices.Concat(
		f.packageDifferences(ctx, pool, ready),
		kernelDifferences(snapshot, pool.GetMetadata().GetName(), ready),
		f.surveyDifferences(ctx, snapshot, pool, ready),
	)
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

// describeVersions returns a text such as "1.0 on web-1, 2.0 on web-[2-3]".
func describeVersions(machines []*provisionrv1.Machine, version func(*provisionrv1.Machine) string) string {
	var parts []string
	for _, group := range groupBy(machines, version) {
		parts = append(parts, version(group[0])+" on "+namesOf(group))
	}
	return strings.Join(truncateList(parts, maxVersions), ", ")
}

func truncateList(lines []string, limit int) []string {
	if len(lines) <= limit {
		return lines
	}
	return append(lines[:limit], fmt.Sprintf("and %d more", len(lines)-limit))
}

// workflowCommand returns the command that runs a built-in workflow on a pool.
func workflowCommand(workflow, pool string) string {
	return fmt.Sprintf("provisionr workflow install %s && provisionr workflow run %[1]s -p pool=%s", workflow, pool)
}
