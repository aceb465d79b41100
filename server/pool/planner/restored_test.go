package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
)

// An instance without a machine record is not deleted while the cluster is paused, nor after a restore until an operator gives it up.
func TestOrphanOutlastsAPauseAndARestore(t *testing.T) {
	givenUp := []*provisionrv1.UnknownInstance{{Id: "m-orphan", Deleted: true}}
	for cluster, reaped := range map[*provisionrv1.Cluster]bool{
		{Paused: "ann"}: false,
		{LastRestore: &provisionrv1.LastRestore{Id: 1}}:                   false,
		{LastRestore: &provisionrv1.LastRestore{Id: 1, Unknown: givenUp}}: true,
	} {
		s := newScene(0, nil)
		s.tx.PutCluster(cluster)
		s.view.Listings["local"].Instances["m-orphan"] = provider.Instance{MachineID: "m-orphan", State: provider.Running}
		s.view.Unexplained["local/m-orphan"] = epoch
		if got := s.plan(t, epoch.Add(24*time.Hour)); slices.Contains(got, "reap m-orphan") != reaped {
			t.Errorf("%v: planned %q, want the orphan deleted: %t", cluster, got, reaped)
		}
	}
}

// After the cluster's state is restored from a snapshot, the provider lacks web-2 and has an instance that the snapshot does not know.
// Both differences are recorded, but only if the provider's list is complete.
func TestOnlyACompleteListRetiresRestoredRecords(t *testing.T) {
	s := newScene(2, nil).machine(1, provisionrv1.Phase_PHASE_READY, nil).machine(2, provisionrv1.Phase_PHASE_READY, nil)
	s.tx.PutCluster(&provisionrv1.Cluster{Recovery: &provisionrv1.Recovery{}, LastRestore: &provisionrv1.LastRestore{Id: 1}})
	s.tx.Put(&provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "local"}})
	list := s.view.Listings["local"]
	delete(list.Instances, "m-web-2")
	list.Add(provider.Instance{MachineID: "m-new", State: provider.Running})
	got := planner.CompareListing(&s.tx.Snapshot, "local", list)
	if !slices.Equal(got.GetGone(), []string{"m-web-2"}) || len(got.GetUnknown()) != 1 || got.Unknown[0].GetId() != "m-new" {
		t.Errorf("a complete list shows %v, want m-web-2 gone and m-new unknown", got)
	}
	list.Complete = false
	if got := planner.CompareListing(&s.tx.Snapshot, "local", list); got != nil {
		t.Errorf("a partial list shows %v, want nil", got)
	}
}

// A machine whose record is recreated after a restore can have check results (proofs) but no agent status yet. A failed check must
// still degrade it.
func TestTakenBackMachineFailsAProofBeforeItsAgentReports(t *testing.T) {
	s := newScene(1, nil).machine(1, provisionrv1.Phase_PHASE_READY, func(m *provisionrv1.Machine) { m.Status.Agent = nil })
	s.proof(1, 1, provisionrv1.ProofState_PROOF_STATE_FAILED)
	if got := strings.Join(s.plan(t, epoch.Add(time.Minute)), "\n"); !strings.Contains(got, "degraded") {
		t.Errorf("the machine is not degraded: %s", got)
	}
}

// A machine with a newer configuration than the restored one may fail the restored pool's proofs. Only its services decide whether it serves.
func TestMachineAheadOfARestoreServesUnlessItsServicesFail(t *testing.T) {
	const ready, degraded = provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_DEGRADED
	for _, c := range []struct {
		fails     string
		connected bool
		from      provisionrv1.Phase
		want      string
	}{
		{"dns", true, ready, ""}, {"dns", false, ready, ""}, {"services", true, ready, "degraded"},
		{"services", true, degraded, ""}, {"dns", true, degraded, "ready"},
	} {
		s := newScene(1, nil).machine(1, c.from, func(m *provisionrv1.Machine) {
			m.Status.ProvenGeneration, m.Status.Comparison = 1, &provisionrv1.Comparison{Restore: 1, Differs: []string{"its spec"}}
		})
		s.tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: version.Current.Level, LastRestore: &provisionrv1.LastRestore{Id: 1}})
		s.tx.Put(&provisionrv1.Proof{Machine: "m-web-1", Observer: "m-web-1", Assumption: c.fails, State: provisionrv1.ProofState_PROOF_STATE_FAILED})
		now := epoch.Add(time.Minute)
		if !c.connected {
			s.silent(1, now)
		}
		got := strings.Join(s.plan(t, now), "\n")
		if strings.Contains(got, "degraded") != (c.want == "degraded") || !strings.Contains(got, c.want) {
			t.Errorf("%+v: planned %q", c, got)
		}
	}
}
