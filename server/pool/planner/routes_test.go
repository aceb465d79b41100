package planner_test

import (
	"net/netip"
	"slices"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// phases returns the changes of phase that a scene's plan has for web-1.
func (s *scene) phases(t *testing.T) []planner.Action {
	s.plan(t, epoch)
	actions, _ := planner.Plan(s.view, epoch)
	return slices.DeleteFunc(actions, func(a planner.Action) bool { return a.Machine != "m-web-1" || a.Phase == nil })
}

// The provider lists the public address 192.0.2.7. The plan must store it unless the machine's record already has it.
func TestAPublicAddressIsRecordedOnce(t *testing.T) {
	for recorded, want := range map[string]bool{"": true, "192.0.2.1": true, "192.0.2.7": false} {
		s := newScene(1, nil).machine(1, provisionrv1.Phase_PHASE_READY, func(m *provisionrv1.Machine) { m.Status.PublicAddress = recorded })
		instance := s.view.Listings["local"].Instances["m-web-1"]
		instance.Public = netip.MustParseAddr("192.0.2.7")
		s.view.Listings["local"].Instances["m-web-1"] = instance
		if got := slices.ContainsFunc(s.phases(t), func(a planner.Action) bool { return a.Phase.GetPublicAddress() == "192.0.2.7" }); got != want {
			t.Errorf("with %q on record, the address is stored: %v, want %v", recorded, got, want)
		}
	}
}

// web-1 passes its own checks and those of web-3 at the same provider, but web-2 at the provider "far" cannot reach it. The link
// between the providers may be at fault, so web-1 stays ready and only gets a warning.
func TestAMachineThatOnlyItsOwnPlaceReachesGetsAWarning(t *testing.T) {
	const ready, proven = provisionrv1.Phase_PHASE_READY, provisionrv1.ProofState_PROOF_STATE_PROVEN
	s := newScene(3, func(p *provisionrv1.Pool) { p.Spec.Providers = []string{"local", "far"} }).
		machine(1, ready, nil).machine(2, ready, func(m *provisionrv1.Machine) { m.Spec.Provider, m.Spec.Network = "far", "" }).
		machine(3, ready, nil).proof(1, 1, proven).proof(3, 1, proven)
	s.tx.Put(&provisionrv1.Proof{
		Machine: "m-web-1", Observer: "m-web-2", Assumption: "peer.firewall", State: provisionrv1.ProofState_PROOF_STATE_FAILED,
		Found: "port 22 does not answer",
	})
	got := s.phases(t)
	if len(got) != 1 || got[0].Phase.GetTo() != ready || len(got[0].Phase.GetWarnings()) != 1 ||
		!strings.Contains(got[0].Phase.GetWarnings()[0].GetCause(), "as seen by web-2 at provider far") {
		t.Errorf("got %v, want that it stays ready with a warning", got)
	}
}
