package state

import (
	"maps"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// ChangedLocationField returns the changed provider field that determines where machines are, such as spec.aws.region, or "".
// After such a change the machines would appear absent: they would be replaced while still running untracked.
func ChangedLocationField(before, after *provisionrv1.Provider) string {
	kind := spec.ProviderKind(after)
	if spec.ProviderKind(before) != kind {
		return "the kind"
	}
	was, moved := maps.Collect(spec.Settings(before)), ""
	for f, value := range spec.Settings(after) {
		if spec.SettingOf(f).GetLocates() && !value.Equal(was[f]) {
			moved = "spec." + kind + "." + f.JSONName()
		}
	}
	// A provider that keeps its machines in memory loses them with any change of its spec.
	if moved == "" && spec.Traits(after).GetInMemory() && !proto.Equal(before.GetSpec(), after.GetSpec()) {
		return "spec." + kind
	}
	return moved
}

// MachinesAt counts a provider's machines that were launched and are not gone.
func MachinesAt(s *Snapshot, provider string) (n int) {
	countsUnlaunched := s.Replays(replay.UnlaunchedMachinesCount)
	for m := range s.Machines() {
		exists := m.GetSpec().GetProvider() == provider && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE
		if exists && (countsUnlaunched || m.GetStatus().GetAttempt() > 0) {
			n++
		}
	}
	return n
}

// SameSettings reports whether two versions of a provider have the same kind and the same kind-specific settings. If they do not, the
// new version may access a different account.
func SameSettings(before, after *provisionrv1.Provider) bool {
	return proto.Equal(&provisionrv1.ProviderSpec{Type: before.GetSpec().GetType()}, &provisionrv1.ProviderSpec{Type: after.GetSpec().GetType()})
}

// FindsMachines reports whether listed, which is keyed by machine ID, contains more than half of a provider's launched machines. If so,
// the list comes from their account, even if the account's name has changed, for example because an endpoint was renamed.
func FindsMachines[T any](s *Snapshot, provider string, listed map[string]T) bool {
	launched, found := 0, 0
	for m := range s.Machines() {
		if m.GetSpec().GetProvider() != provider || m.GetStatus().GetProviderId() == "" || m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
			continue
		}
		launched++
		if _, ok := listed[m.GetMetadata().GetName()]; ok {
			found++
		}
	}
	return 2*found > launched
}

// StatusAfter returns a provider's new status after the leader has listed its instances. reached is the cloud account that the leader's
// credentials gave access to. That account is recorded as the provider's own only if it has machines, so that credentials can be
// corrected freely until the first launch.
func StatusAfter(p *provisionrv1.Provider, reached string, hasMachines bool) *provisionrv1.ProviderStatus {
	switch recorded := p.GetStatus().GetAccount(); {
	case hasMachines, reached == recorded:
		return &provisionrv1.ProviderStatus{Account: reached}
	case recorded == "":
		return nil
	// The credentials lead to another account. Keep the recorded account, and store the mismatch for [AccountFault].
	default:
		return &provisionrv1.ProviderStatus{Account: recorded, OtherAccount: reached}
	}
}

// WrongAccount returns an error if reached, the account that the credentials give access to, is not the provider's recorded account. It
// returns nil if either is empty.
func WrongAccount(p *provisionrv1.Provider, reached string) error {
	if recorded := p.GetStatus().GetAccount(); recorded == "" || reached == "" || reached == recorded {
		return nil
	}
	return findings.WrongAccount(p, reached)
}

// SameAccount reports whether two providers are known to see the same firewall groups, disks and addresses.
func (s *Snapshot) SameAccount(a, b string) bool {
	one, other := s.Provider(a), s.Provider(b)
	account := one.GetStatus().GetAccount()
	sameID := account != "" && account == other.GetStatus().GetAccount()
	return a == b || (sameID && spec.ProviderKind(one) == spec.ProviderKind(other))
}

// AccountFault returns a message with a remedy if the leader's credentials are for a different account than the provider's recorded
// one, and "" otherwise.
func AccountFault(p *provisionrv1.Provider) string {
	if other := p.GetStatus().GetOtherAccount(); other != "" {
		return Sentence(findings.WrongAccount(p, other))
	}
	return ""
}
