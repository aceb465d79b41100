package planner_test

import (
	"strings"
	"testing"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// Safeguard: No working machine is deleted for a replacement whose packages are known not to install.
func TestReplacementWaitsForItsPackages(t *testing.T) {
	// An operator has asked to replace web-1. Before it is deleted, its agent must check that a new machine could install the packages.
	now := epoch.Add(10 * time.Minute)
	withdrawn := planner.InstallCheck{At: now, Generation: 1, Obstacle: "app 1 is gone"}
	for name, tt := range map[string]struct {
		check  planner.InstallCheck // the cached result; a result from the epoch has expired
		lock   string               // the ID of the pool's package lock
		broken bool                 // whether web-1 is out of service
		// The expected plan: whether it requests a check, warns of the obstacle, and deletes web-1.
		asks, warns, deletes bool
	}{
		"not asked yet":   {asks: true},
		"no obstacle":     {check: planner.InstallCheck{At: now, Generation: 1}, deletes: true},
		"an old answer":   {check: planner.InstallCheck{At: epoch, Generation: 1}, asks: true},
		"an obstacle":     {check: withdrawn, warns: true},
		"an old obstacle": {check: planner.InstallCheck{At: epoch, Generation: 1, Obstacle: withdrawn.Obstacle}, asks: true, warns: true},
		// An answer says nothing about the packages of another generation.
		"another generation's answer":   {check: planner.InstallCheck{At: now, Generation: 2}, asks: true},
		"another generation's obstacle": {check: planner.InstallCheck{At: now, Generation: 2, Obstacle: withdrawn.Obstacle}, asks: true},
		// A machine that is out of service is not worth preserving.
		"a broken machine": {check: withdrawn, broken: true, deletes: true},
		// The servers store the files of a package lock, so no check is needed.
		"a lock": {lock: "0123456789ab", deletes: true},
	} {
		var settings *provisionrv1.PoolSpec
		s := newTurnScene(1, func(p *provisionrv1.PoolSpec) {
			p.Packages, p.PackageLock, settings = []*provisionrv1.Package{{Name: "app", Version: "1"}}, tt.lock, p
		})
		s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Spec: settings, PackageLock: tt.lock, Proven: true})
		phase, proof := provisionrv1.Phase_PHASE_READY, provisionrv1.ProofState_PROOF_STATE_PROVEN
		if tt.broken {
			phase, proof = provisionrv1.Phase_PHASE_DEGRADED, provisionrv1.ProofState_PROOF_STATE_FAILED
		}
		s.machine(1, phase, func(m *provisionrv1.Machine) {
			m.Status.Replace, m.Status.ProvenGeneration = "by ada", 1
			m.Status.Agent.ProvenHash, m.Status.Agent.TakesTurns = new("h"), true
		}).proof(1, 1, proof)
		s.view.Machine("m-web-1").Install = tt.check
		got := strings.Join(s.plan(t, now), "\n")
		for words, want := range map[string]bool{"check install": tt.asks, withdrawn.Obstacle: tt.warns, "replaced:": tt.deletes} {
			if strings.Contains(got, words) != want {
				t.Errorf("%s: want %q to be %v in:\n%s", name, words, want, got)
			}
		}
	}
}
