package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// changedScene returns the planner's input for a pool of three in the middle of a rollout. Generation 1 of its spec has been verified
// (proven) on all machines. Generation 2 changes the hardware, and so requires replacing them. Rollout.Settled is the generation that
// has been released to the whole pool.
//
// Tests add web-N with machine(N, phase, edit), and the result of a check with proof(observer, subject, state).
func changedScene(edit func(*provisionrv1.Pool)) *scene {
	var changed *provisionrv1.Pool
	s := newScene(3, func(p *provisionrv1.Pool) {
		p.Spec.Hardware, p.Rollout, changed = &provisionrv1.Hardware{Cpus: 2}, &provisionrv1.Rollout{Settled: 1, Members: 3}, p
		edit(p)
	})
	s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Spec: &provisionrv1.PoolSpec{Size: 3, Os: debian}, Proven: true})
	s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 2, Spec: changed.GetSpec(), Consents: approved(2)})
	return s
}

// Safeguard: A stopped rollout replaces no machine, even one that fails.
func TestStoppedRolloutReplacesNoFailingMachine(t *testing.T) {
	for name, tt := range map[string]struct {
		paused, halted string
		replaced       bool
	}{"running": {replaced: true}, "paused": {paused: "a freeze"}, "aborted": {halted: "by a user"}} {
		s := changedScene(func(p *provisionrv1.Pool) {
			p.Rollout.Settled, p.Rollout.Paused, p.Rollout.Halted = 2, tt.paused, tt.halted
		}).
			machine(1, provisionrv1.Phase_PHASE_DEGRADED, func(m *provisionrv1.Machine) { m.Status.ProvenGeneration = 1 }).
			proof(1, 1, provisionrv1.ProofState_PROOF_STATE_FAILED)
		got := s.plan(t, epoch.Add(10*time.Minute))
		if slices.ContainsFunc(got, func(a string) bool { return strings.Contains(a, "other hardware") }) != tt.replaced {
			t.Errorf("%s: got %q, want replaced to be %v", name, got, tt.replaced)
		}
	}
}

// Slots whose machines failed to boot are retried with the new generation, but only one before the rollout is approved, and none while
// it is paused.
func TestFailedSlotsRespectPauseAndApproval(t *testing.T) {
	for name, tt := range map[string]struct {
		edit func(*provisionrv1.Pool)
		want []uint64 // the generations of the new web-1, web-2 and web-3
	}{
		"running":    {func(*provisionrv1.Pool) {}, []uint64{2, 2, 2}},
		"unapproved": {func(p *provisionrv1.Pool) { p.Spec.Rollout = &provisionrv1.RolloutPolicy{Pause: true} }, []uint64{2, 1, 1}},
		"paused":     {func(p *provisionrv1.Pool) { p.Rollout.Paused = "a freeze" }, []uint64{1, 1, 1}},
	} {
		s, now := changedScene(tt.edit), epoch.Add(10*time.Minute)
		for i := range uint32(3) {
			s.machine(i+1, provisionrv1.Phase_PHASE_GONE, func(m *provisionrv1.Machine) { m.Status.Evidence = &provisionrv1.BootEvidence{} })
		}
		s.plan(t, now)
		var got []uint64
		actions, _ := planner.Plan(s.view, now)
		for _, a := range actions {
			if a.Op == planner.Create {
				got = append(got, a.Generation)
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s: generations of the new machines (-want +got):\n%s", name, diff)
		}
	}
}

// A peer's failed probe degrades a machine only if both have the same firewall rules.
func TestPeersWithOtherRulesDoNotObject(t *testing.T) {
	for name, tt := range map[string]struct {
		generation uint64
		objects    bool
	}{"with the same rules": {generation: 1, objects: true}, "in the first wave of other rules": {generation: 2}} {
		runs := func(generation uint64) func(*provisionrv1.Machine) {
			return func(m *provisionrv1.Machine) {
				m.Status.ProvenGeneration, m.Status.Agent.PoolGeneration = generation, generation
			}
		}
		s := changedScene(func(p *provisionrv1.Pool) { p.Spec.Firewall = &provisionrv1.Firewall{SshFrom: []string{"self"}} }).
			machine(1, provisionrv1.Phase_PHASE_READY, runs(tt.generation)).machine(2, provisionrv1.Phase_PHASE_READY, runs(1)).
			proof(2, 2, provisionrv1.ProofState_PROOF_STATE_PROVEN).proof(1, 2, provisionrv1.ProofState_PROOF_STATE_FAILED)
		got := s.plan(t, epoch.Add(10*time.Minute))
		if slices.ContainsFunc(got, func(a string) bool { return strings.HasPrefix(a, "move m-web-2 to degraded") }) != tt.objects {
			t.Errorf("%s: got %q, want web-2 degraded to be %v", name, got, tt.objects)
		}
	}
}

// web-1 reports that it cannot resolve the name of web-2. That degrades web-2 only if the failure lasts and web-1 has been resolving
// its own name for a while. Otherwise web-1 may merely be overloaded.
func TestOverloadedMachineDegradesNoPeer(t *testing.T) {
	const proven, failed = provisionrv1.ProofState_PROOF_STATE_PROVEN, provisionrv1.ProofState_PROOF_STATE_FAILED
	now := epoch.Add(10 * time.Minute)
	ago := func(d time.Duration) *timestamppb.Timestamp { return timestamppb.New(now.Add(-d)) }
	for name, tt := range map[string]struct {
		own                provisionrv1.ProofState // the result of web-1's lookup of its own name
		ownFor, objectsFor time.Duration           // the ages of that result and of the failed lookup of web-2
		degraded           bool
	}{
		"one probe is lost":                {own: proven, ownFor: time.Minute, objectsFor: time.Second},
		"the observer misses its own name": {own: failed, ownFor: time.Minute, objectsFor: time.Minute},
		"the observer has just recovered":  {own: proven, ownFor: time.Second, objectsFor: time.Minute},
		"a sound observer keeps objecting": {own: proven, ownFor: time.Minute, objectsFor: time.Minute, degraded: true},
	} {
		s := changedScene(func(*provisionrv1.Pool) {}).
			machine(1, provisionrv1.Phase_PHASE_READY, nil).machine(2, provisionrv1.Phase_PHASE_READY, nil).proof(2, 2, proven)
		s.tx.Put(&provisionrv1.Proof{Machine: "m-web-1", Observer: "m-web-1", Assumption: "dns.forward", State: tt.own, At: ago(tt.ownFor)})
		s.tx.Put(&provisionrv1.Proof{Machine: "m-web-2", Observer: "m-web-1", Assumption: "peer.dns", State: failed, At: ago(tt.objectsFor)})
		got := s.plan(t, now)
		if slices.ContainsFunc(got, func(a string) bool { return strings.HasPrefix(a, "move m-web-2 to degraded") }) != tt.degraded {
			t.Errorf("%s: got %q, want web-2 degraded to be %v", name, got, tt.degraded)
		}
	}
}

// countReplacements adds three ready machines to s, plans, and counts the actions that mention reason.
func countReplacements(t *testing.T, s *scene, reason string) (n int) {
	t.Helper()
	for i := range uint32(3) {
		s.machine(i+1, provisionrv1.Phase_PHASE_READY, func(m *provisionrv1.Machine) {
			m.Status.LaunchedAt, m.Status.ProvenGeneration = timestamppb.New(epoch), 1
		}).proof(i+1, i+1, provisionrv1.ProofState_PROOF_STATE_PROVEN)
	}
	for _, action := range s.plan(t, epoch.Add(10*time.Minute)) {
		if strings.Contains(action, reason) {
			n++
		}
	}
	return n
}

// Safeguard: Replacements take turns even with --at-once.
func TestAtOnceReplacesInTurns(t *testing.T) {
	s := changedScene(func(p *provisionrv1.Pool) { p.Rollout.Settled, p.Rollout.AtOnce = 2, 2 })
	if got := countReplacements(t, s, "other hardware"); got != 1 {
		t.Errorf("got %d replacements, want 1", got)
	}
}

// Safeguard: Machines past their machineTtl are replaced in turns, and not during a pause.
func TestOldMachinesTakeTurnsAndWaitForAPause(t *testing.T) {
	for paused, want := range map[string]int{"": 1, "a freeze": 0} {
		s := newScene(3, func(p *provisionrv1.Pool) {
			p.Spec.MachineTtl, p.Rollout = durationpb.New(time.Minute), &provisionrv1.Rollout{Settled: 1, Members: 3, Paused: paused}
		})
		if got := countReplacements(t, s, "it is older than machineTtl"); got != want {
			t.Errorf("paused %q: got %d replacements, want %d", paused, got, want)
		}
	}
}

func TestPausePostponesPoolExpiry(t *testing.T) {
	for paused, want := range map[string]bool{"": true, "a freeze": false} {
		s := newScene(0, func(p *provisionrv1.Pool) {
			p.Fleet = &provisionrv1.FleetStatus{Expires: timestamppb.New(epoch)}
			p.Rollout = &provisionrv1.Rollout{Settled: 1, Paused: paused}
		})
		if got := s.plan(t, epoch.Add(time.Hour)); slices.Contains(got, "expire web") != want {
			t.Errorf("paused for %q: planned %q, want the pool to expire: %t", paused, got, want)
		}
	}
}
