package fsm

import (
	"fmt"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// A change must not be blamed for ports that were already broken. A pool's new generation therefore records two lists of endpoints
// (published ports). "Open" endpoints were open on all machines, and must stay open. "Enforced" endpoints are new or passed their check
// on all machines, and must not end up listening only on a wrong address.
func TestChangeAnswersForPortsThatWorked(t *testing.T) {
	const proven, failed = provisionrv1.ProofState_PROOF_STATE_PROVEN, provisionrv1.ProofState_PROOF_STATE_FAILED
	for name, tt := range map[string]struct {
		// The port is open on the first machine. state and open are what the second machine reports.
		state provisionrv1.ProofState
		open  bool
		// file and port are the values of the new spec. The old spec has "/old" and 80.
		file string
		port uint32
		// want lists the revision's open endpoints, then its enforced endpoints.
		want string
	}{
		"open everywhere": {state: proven, open: true, file: "/new", port: 80, want: "[endpoint.80] [endpoint.80]"},
		// A port that is closed on one machine need not be open after the change.
		"only on the leader": {state: proven, file: "/new", port: 80, want: "[] [endpoint.80]"},
		// Nothing is required of a port whose check has failed or was never reported.
		"wrong already":  {state: failed, file: "/new", port: 80, want: "[] []"},
		"an older agent": {file: "/new", port: 80, want: "[] []"},
		// The requirements follow the service to its new port.
		"only the port changes": {state: proven, open: true, file: "/old", port: 81, want: "[endpoint.81] [endpoint.81]"},
		// A resize does not reconfigure the machines, so it is not to blame for a closed port.
		"only the size changes": {state: proven, open: true, file: "/old", port: 80, want: "[] [endpoint.80]"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			apply := func(size uint32, file string, port uint32) {
				o := pool("zk", size)
				o.GetPool().Spec.Files = []*provisionrv1.File{{Path: file}}
				o.GetPool().Spec.Endpoints = []*provisionrv1.PoolEndpoint{{Service: "http", Port: port}}
				w.mustApply(put(o))
			}
			reportPort := func(id string, state provisionrv1.ProofState, open bool) {
				r := &raftlogv1.ReportMachine{Id: id, Proofs: []*provisionrv1.Proof{{Assumption: "endpoint.80", State: state, Holds: &open}}}
				w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: r}})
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
