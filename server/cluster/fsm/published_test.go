package fsm

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// A new generation of a pool records which endpoints worked before the change, so that its rollout can require them to keep working.
func TestChangeAnswersForPortsThatWorked(t *testing.T) {
	const proven, failed = provisionrv1.ProofState_PROOF_STATE_PROVEN, provisionrv1.ProofState_PROOF_STATE_FAILED
	for name, tt := range map[string]struct {
		// The port is open on the first machine. state and open are what the second machine reports.
		state provisionrv1.ProofState
		open  bool
		file  string
		port  uint32
		// want lists the revision's open endpoints, then its enforced endpoints.
		want string
	}{
		"open everywhere":       {proven, true, "/new", 80, "[endpoint.80] [endpoint.80]"},
		"only on the leader":    {proven, false, "/new", 80, "[] [endpoint.80]"},
		"wrong already":         {failed, false, "/new", 80, "[] []"},
		"an older agent":        {0, false, "/new", 80, "[] []"},
		"only the port changes": {proven, true, "/old", 81, "[endpoint.81] [endpoint.81]"},
		"only the size changes": {proven, true, "/old", 80, "[] [endpoint.80]"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			apply := func(size uint32, file string, port uint32) {
				o := pool("zk", size)
				o.GetPool().Spec.Files = []*provisionrv1.File{{Path: file}}
				o.GetPool().Spec.Endpoints = []*provisionrv1.PoolEndpoint{{Service: "http", Port: port}}
				w.must(put(o))
			}
			reportPort := func(id string, state provisionrv1.ProofState, open bool) {
				r := &raftlogv1.ReportMachine{Id: id, Proofs: []*provisionrv1.Proof{{Assumption: "endpoint.80", State: state, Holds: &open}}}
				w.must(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: r}})
			}
			apply(2, "/old", 80)
			w.addReadyMachine("m1", "zk", 1)
			w.addReadyMachine("m2", "zk", 2)
			w.finishRollout()
			reportPort("m1", proven, true)
			reportPort("m2", tt.state, tt.open)
			apply(3, tt.file, tt.port)
			reportPort("m1", failed, false)
			apply(4, tt.file, tt.port) // Generation 3 must still require the port that generation 2 broke.
			for _, generation := range []uint64{2, 3} {
				r := w.store.Read().Revision("zk", generation)
				if got := fmt.Sprint(r.GetOpenEndpoints(), r.GetEnforcedEndpoints()); got != tt.want {
					t.Errorf("generation %d has %s, want %s", generation, got, tt.want)
				}
			}
		})
	}
}
