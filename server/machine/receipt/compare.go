package receipt

import (
	"bytes"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/restored"
)

// TakeBack returns the command that recreates, after a restore, the record of a machine that the snapshot lacks. r is the machine's
// verified receipt (the signed copy of its record that its agent stores), and may be nil. The result is nil if there is nothing new to
// record.
func TakeBack(s *state.Snapshot, r *raftlogv1.Receipt) *raftlogv1.Command {
	if !restored.ShouldReadopt(s, r) {
		return nil
	}
	// The machine still cannot be taken back, for the reason that is already recorded.
	if known := s.UnknownInstance(r.GetMachine().GetMetadata().GetName()).GetObstacle(); known != "" && known == restored.Obstacle(s, r) {
		return nil
	}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_TakeBack{TakeBack: &raftlogv1.TakeBack{Receipt: r}}}
}

// Recall returns the command that records the facts about data in a verified receipt that the state has lost, or nil.
func Recall(s *state.Snapshot, r *raftlogv1.Receipt) *raftlogv1.Command {
	lost := restored.LostDataFacts(s, r)
	if lost == nil {
		return nil
	}
	recall := &raftlogv1.RecallData{Pool: r.GetMachine().GetSpec().GetPool(), Lost: lost}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RecallData{RecallData: recall}}
}

// Compare checks, after the cluster has been restored from a snapshot, whether sending machine id its desired state would roll the
// machine back. For example, the pool's spec may have been changed after the snapshot was taken. The machine's actual configuration is
// known from its receipt r or, if r is nil, from cached, the hashes of the components that its agent has.
//
// Compare returns the next command needed to record the result, or nil if the record is up to date.
func (n *Notary) Compare(s *state.Snapshot, id string, r *raftlogv1.Receipt, cached [][]byte) (*raftlogv1.Command, error) {
	m := s.Machine(id)
	pool := s.Pool(m.GetSpec().GetPool())
	// KeepsConfiguration is true only while a restore keeps the machine from being sent desired states.
	if pool == nil || !s.KeepsConfiguration(m) {
		return nil, nil
	}
	if recall := Recall(s, r); recall != nil {
		return recall, nil
	}
	if record := lostMemberships(s, m, r); record != nil {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_RecordMemberships{RecordMemberships: record}}, nil
	}
	differs, err := n.differences(s, m, n.released, r, cached)
	if err != nil {
		return nil, err
	}
	c := &raftlogv1.RecordComparison{Id: id}
	// The snapshot may have been taken during a rollout that reached this machine later, so also try the pool's newest generation.
	if newest := pool.GetMetadata().GetGeneration(); len(differs) > 0 && newest != state.Wanted(pool, m) {
		fromNewest, err := n.differences(s, m, n.newest, r, cached)
		if err != nil {
			return nil, err
		}
		if len(fromNewest) < len(differs) || restored.SkipsToNewest(s, m, differs) {
			differs, c.Generation = fromNewest, newest
		}
	}
	c.Comparison = &provisionrv1.Comparison{Restore: s.RestoreID(), Differs: differs}
	if c.Generation == 0 && proto.Equal(c.Comparison, m.GetStatus().GetComparison()) {
		return nil, nil
	}
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RecordComparison{RecordComparison: c}}, nil
}

// lostMemberships returns a command that records the load balancers that a machine has joined since the snapshot, so that it is drained
// from them before it is interrupted. It returns nil if there are none.
func lostMemberships(s *state.Snapshot, m *provisionrv1.Machine, r *raftlogv1.Receipt) *raftlogv1.RecordMemberships {
	if !poolview.MayHaveRejoined(s, m) || !restored.Newer(s, r) {
		return nil
	}
	memberships, lost := slices.Clone(m.GetStatus().GetLoadBalancers()), false
	for _, shown := range r.GetMachine().GetStatus().GetLoadBalancers() {
		i := slices.IndexFunc(memberships, func(known *provisionrv1.Membership) bool {
			return spec.GroupName(known.GetGroup()) == spec.GroupName(shown.GetGroup())
		})
		switch {
		case i < 0:
			memberships, lost = append(memberships, shown), true
		// The servers have asked the balancer since the restore, so they know better. Otherwise each step of a drain would be undone.
		case memberships[i].GetSince().AsTime().UnixNano() > s.RestoreID() && memberships[i].GetError() == "":
		case provider.InGroup(shown) && !provider.InGroup(memberships[i]):
			memberships[i], lost = shown, true
		}
	}
	if !lost {
		return nil
	}
	return &raftlogv1.RecordMemberships{Id: m.GetMetadata().GetName(), Memberships: memberships}
}

// differences returns the sorted names of the parts of m's configuration that the desired state from c might roll back.
func (n *Notary) differences(
	s *state.Snapshot, m *provisionrv1.Machine, c *desired.Compiler, r *raftlogv1.Receipt, cached [][]byte,
) ([]string, error) {
	if r == nil {
		return differencesFromCache(s, m, c, cached)
	}
	if !s.Recovering() && !restored.Newer(s, r) {
		return nil, nil // The machine's configuration is older than the state, so an update rolls nothing back.
	}
	wanted, err := n.configuration(s, m.GetMetadata().GetName(), c)
	parts := slices.AppendSeq(slices.Collect(maps.Keys(wanted)), maps.Keys(r.GetConfiguration()))
	slices.Sort(parts)
	return slices.DeleteFunc(slices.Compact(parts), func(part string) bool { return bytes.Equal(wanted[part], r.GetConfiguration()[part]) }), err
}

// differencesFromCache is differences for a machine that has no receipt yet, such as one whose state an agent before 0.5.0 stored. It
// assumes that the member lists differ whenever the provider could have machines that are newer than the snapshot.
func differencesFromCache(s *state.Snapshot, m *provisionrv1.Machine, c *desired.Compiler, cached [][]byte) (parts []string, err error) {
	compiled, err := c.Compile(s, m.GetMetadata().GetName())
	if err != nil || len(cached) == 0 {
		return nil, err
	}
	if !slices.ContainsFunc(cached, func(hash []byte) bool { return bytes.Equal(hash, compiled.PoolHash()) }) {
		parts = append(parts, restored.PartSpec)
	}
	provider := m.GetSpec().GetProvider()
	awaitsListing := restored.CanList(s, provider) && !s.ListedSinceRestore(provider)
	if len(s.LastRestore().GetUnknown()) > 0 || awaitsListing {
		parts = append(parts, restored.PartMembers)
	}
	return parts, nil
}

// Generation returns the generation to record for an agent's report. After a restore the agent's own number may stand for another spec,
// so the hash of its state decides.
func (n *Notary) Generation(s *state.Snapshot, id string, reported *provisionrv1.AgentStatus) uint64 {
	if s.RestoreID() == 0 || reported.GetDesiredHash() == "" {
		return reported.GetPoolGeneration()
	}
	m := s.Machine(id)
	wanted := s.PoolOf(m).GetMetadata().GetGeneration()
	switch stored := m.GetStatus().GetAgent(); {
	case reported.GetDesiredHash() == n.released.Hash(s, id):
		return wanted
	case reported.GetDesiredHash() == stored.GetDesiredHash():
		return stored.GetPoolGeneration()
	// The agent's number may be from the history that the restore discarded, so use the last verified generation.
	case s.KeepsConfiguration(m), reported.GetPoolGeneration() > wanted:
		return m.GetStatus().GetProvenGeneration()
	}
	return reported.GetPoolGeneration()
}
