package reconcile

import (
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/restored"
)

// recoveryRetry is the pause after the record of a recovery could not be written.
const recoveryRetry = time.Second

// termObsolete reports whether the control loop must discard its in-memory state (its term) and start afresh. That is the case if a
// snapshot was restored, or the cluster has resumed after a restore. began is the cluster's record at the start of the term.
func termObsolete(began *provisionrv1.Cluster, s *state.Snapshot) bool {
	return began.GetIncarnation() != s.Cluster().GetIncarnation() || (began.GetRecovery() != nil) != s.Recovering()
}

// updateRecovery drives a recovery, the period after a restore from a snapshot in which the cluster does not act. It records how the
// restored state differs from reality, and resumes the cluster once no difference is left, unless an admin must confirm a
// takeover. It returns when to retry, or zero.
func (t *term) updateRecovery(ctx context.Context, s *state.Snapshot) (wake time.Time) {
	ofMachines, compared := restored.Differences(s)
	all := slices.Concat(ofMachines, restoredRuns(s), stillRevived(s))
	if len(all) > 0 || !compared {
		all = append(all, unfinishedRollouts(s)...) // These alone are no reason to wait.
	}
	listed := all[:min(len(all), state.MaxDifferences)]
	record := &raftlogv1.RecordRecovery{
		Incarnation: s.Cluster().GetIncarnation(), Compared: compared, Differences: listed, Omitted: uint32(len(all) - len(listed)),
	}
	command := &raftlogv1.Command{}
	// Each call commits at most one command: first the current differences, and in a later call, if the comparison is complete and
	// found none, the end of the recovery.
	switch {
	case !isRecorded(s.Cluster().GetRecovery(), record):
		command.Kind = &raftlogv1.Command_RecordRecovery{RecordRecovery: record}
	case compared && len(all) == 0 && !state.Unconfirmed(s.Cluster()):
		command.Kind = &raftlogv1.Command_EndRecovery{EndRecovery: &raftlogv1.EndRecovery{Fingerprint: restored.Fingerprint(s)}}
	default:
		return wake
	}
	if err := (executor{Loop: t.Loop}).propose(ctx, command); err != nil {
		t.Logger.Debug("cannot update the record of the recovery", "error", err)
		return time.Now().Add(recoveryRetry)
	}
	return wake
}

func isRecorded(r *provisionrv1.Recovery, found *raftlogv1.RecordRecovery) bool {
	same := func(a, b *provisionrv1.RecoveryDifference) bool { return proto.Equal(a, b) }
	return r.GetCompared() == found.Compared && r.GetOmitted() == found.Omitted && slices.EqualFunc(r.GetDifferences(), found.Differences, same)
}

// unfinishedRollouts returns the pools with working machines that have not proven the latest change.
func unfinishedRollouts(s *state.Snapshot) (all []*provisionrv1.RecoveryDifference) {
	for pool := range s.Pools() {
		name := pool.GetMetadata().GetName()
		var behind []string
		for slot := range s.SlotsOf(name) {
			m := s.Machine(slot.GetHolder())
			// Ignore machines that never served, are leaving, or have a newer configuration than the restored state (Ahead).
			if state.Served(m) && !findings.Leaves(m) && !s.Ahead(m) && m.GetStatus().GetProvenGeneration() != pool.GetMetadata().GetGeneration() {
				behind = append(behind, slot.GetMetadata().GetName())
			}
		}
		if len(behind) > 0 && !(brake.On(s, pool, nil) &^ brake.Recovery).Stop(brake.Release) {
			all = append(all, &provisionrv1.RecoveryDifference{
				Kind: "pool", Name: name, Pool: name, Message: "its latest change is not proven on " + text.Few(behind),
				OnResume: "the rollout goes on, and restarts the services whose configuration changes",
			})
		}
	}
	return all
}

// restoredRuns returns a difference for each workflow run that was unfinished in the snapshot, because it may have continued
// afterwards.
func restoredRuns(s *state.Snapshot) (all []*provisionrv1.RecoveryDifference) {
	for r := range s.ActiveRuns() {
		if name := r.GetMetadata().GetName(); r.GetRestoredState() != "" {
			all = append(all, &provisionrv1.RecoveryDifference{
				Kind: "run", Name: name, Message: "it was " + r.GetRestoredState() + " in the snapshot, and may have ended since",
				OnResume: "it stays paused until you run `provisionr workflow cancel " + name + "`, or resume it",
			})
		}
	}
	return all
}

// stillRevived returns the users, VPN peers and keys that the restore brought back and that no operator has since deleted, reapplied or
// retired, and the pools that still lack their protection. Other entries, such as runs that the snapshot lacks, are always returned.
func stillRevived(s *state.Snapshot) []*provisionrv1.RecoveryDifference {
	deletedOrApplied := func(m *provisionrv1.Metadata) bool {
		// Each restore begins a new incarnation, so a version of the current incarnation was written after the restore.
		return m == nil || m.GetVersion().GetIncarnation() == s.Cluster().GetIncarnation()
	}
	return slices.DeleteFunc(slices.Clone(s.Cluster().GetRecovery().GetRevived()), func(d *provisionrv1.RecoveryDifference) bool {
		switch d.GetKind() {
		case "user":
			return deletedOrApplied(s.User(d.GetName()).GetMetadata())
		case "vpn peer":
			return deletedOrApplied(s.VpnPeer(d.GetName()).GetMetadata())
		case "key":
			return s.Authority(d.GetName()).GetUntil() != nil || s.Authority(d.GetName()).GetState() == "retired"
		case "protection":
			return state.Protected(s.Pool(d.GetName()))
		case "zone key":
			return s.ZoneKey(d.GetName()).GetState() != "active"
		}
		return false
	})
}
