package state

import (
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Moved returns the changed provider field that determines where machines are, such as spec.aws.region, or "". After such a change the
// machines would appear absent: they would be replaced while still running untracked.
func Moved(before, after *provisionrv1.Provider) string {
	kind := kindOf(after)
	if kindOf(before) != kind {
		return "the kind"
	}
	b, a := before.GetSpec(), after.GetSpec()
	for _, f := range []struct{ name, before, after string }{
		{"owner", b.GetLocal().GetOwner(), a.GetLocal().GetOwner()},
		{"owner", b.GetQemu().GetOwner(), a.GetQemu().GetOwner()},
		{"owner", b.GetSim().GetOwner(), a.GetSim().GetOwner()},
		{"region", b.GetAws().GetRegion(), a.GetAws().GetRegion()},
		{"region", b.GetGce().GetRegion(), a.GetGce().GetRegion()},
		{"project", b.GetGce().GetProject(), a.GetGce().GetProject()},
		{"region", b.GetOpenstack().GetRegion(), a.GetOpenstack().GetRegion()},
		{"cloud", b.GetOpenstack().GetCloud(), a.GetOpenstack().GetCloud()},
	} {
		if f.before != f.after {
			return "spec." + kind + "." + f.name
		}
	}
	// A simulated cloud lives in memory, so any change recreates it empty.
	if b.GetSim() != nil && !proto.Equal(b, a) {
		return "spec." + kind
	}
	return ""
}

// kindOf names the type of a provider as its field in a manifest.
func kindOf(p *provisionrv1.Provider) string {
	m := p.GetSpec().ProtoReflect()
	if f := m.WhichOneof(m.Descriptor().Oneofs().ByName("type")); f != nil {
		return f.JSONName()
	}
	return ""
}

// MachinesAt counts a provider's machines that are not gone. From [LevelLostMachines] on, it omits those that were never launched.
func MachinesAt(s *Snapshot, provider string) (n int) {
	unasked := s.FeatureLevel() < LevelLostMachines
	for m := range s.Machines() {
		if m.GetSpec().GetProvider() == provider && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE &&
			(unasked || m.GetStatus().GetAttempt() > 0) {
			n++
		}
	}
	return n
}
