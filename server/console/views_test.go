package console

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/console/lists"
)

// expectPrinted checks that got, formatted with fmt.Sprint, equals want.
func expectPrinted(t *testing.T, got any, want string) {
	t.Helper()
	if fmt.Sprint(got) != want {
		t.Errorf("got  %v\nwant %s", got, want)
	}
}

func machineIn(name string, phase provisionrv1.Phase) *provisionrv1.Machine {
	return &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.MachineSpec{Slot: name}, Status: &provisionrv1.MachineStatus{Phase: phase},
	}
}

func TestWaves(t *testing.T) {
	// The arguments are the rollout's wave sizes, the pool's size, the machines that are done, and whether the rollout is halted. A
	// wave prints as {name done size failed}.
	expectPrinted(t, waves([]string{"1", "50%"}, 10, 3, false), "[{Wave 1 1 1 false} {Wave 2 2 5 false} {Wave 3 0 4 false}]")
	expectPrinted(t, waves([]string{"1", "50%"}, 10, 1, true), "[{Wave 1 1 1 false} {Wave 2 0 5 true} {Wave 3 0 4 false}]")
	expectPrinted(t, waves([]string{"1"}, 2, 2, true), "[{Wave 1 1 1 false} {Wave 2 1 1 true}]")
	expectPrinted(t, waves([]string{"1"}, 1000, 10, false)[maxWaves-1:], "[{Later waves 3 993 false}]")
}

func TestConcernsLeadWithTheRolloutAndAreBounded(t *testing.T) {
	machines := []*provisionrv1.Machine{
		machineIn("a", provisionrv1.Phase_PHASE_READY), machineIn("b", provisionrv1.Phase_PHASE_DRAINING),
		machineIn("c", provisionrv1.Phase_PHASE_FAILED), machineIn("d", provisionrv1.Phase_PHASE_BOOTING),
	}
	machines = append(machines, slices.Repeat([]*provisionrv1.Machine{machineIn("e", provisionrv1.Phase_PHASE_UNREACHABLE)}, 100)...)
	var titles []string
	pool := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "zk"}}
	for _, c := range poolConcerns(pool, &provisionrv1.RolloutStatus{State: "halted"}, machines, time.Unix(600, 0)) {
		titles = append(titles, c.Title)
	}
	expectPrinted(t, strings.Join(titles, "; "),
		"The rollout of zk is halted; c failed to start; d is still booting; e does not answer; 99 more machines of zk need attention")
}

func TestQueuedLaunchesAreAConcernOnlyWhenTheyStall(t *testing.T) {
	launched := machineIn("a", provisionrv1.Phase_PHASE_READY)
	launched.Status.ProviderId, launched.Status.LaunchedAt = "i-1", &timestamppb.Timestamp{Seconds: 590}
	machines := []*provisionrv1.Machine{launched, machineIn("b", provisionrv1.Phase_PHASE_PENDING)}
	// The pending machine is not reported 10 s after the last successful launch, but it is after 610 s.
	expectPrinted(t, len(poolConcerns(nil, nil, machines, time.Unix(600, 0))), "0")
	expectPrinted(t, len(poolConcerns(nil, nil, machines, time.Unix(1200, 0))), "1")
}

func TestMatrixShowsTheWorstObservationFirst(t *testing.T) {
	v := newMatrix(&url.URL{}, findings.NewSheet(nil, &provisionrv1.ListProofsResponse{
		Machines: []*provisionrv1.Machine{machineIn("a", provisionrv1.Phase_PHASE_READY), machineIn("b", provisionrv1.Phase_PHASE_READY)},
		Proofs: []*provisionrv1.Proof{
			{Machine: "a", Observer: "a", Assumption: "ssh", State: provisionrv1.ProofState_PROOF_STATE_PROVEN},
			{Machine: "b", Observer: "a", Assumption: "ssh", State: provisionrv1.ProofState_PROOF_STATE_FAILED},
			{Machine: "b", Observer: "b", Assumption: "ssh", State: provisionrv1.ProofState_PROOF_STATE_PROVEN},
		},
	}))
	expectPrinted(t, namesOf(v.Machines.Rows), "[b a]")
	expectPrinted(t, v.Machines.Rows[0].Results, "[{bad failed /machines/b/proofs#proof-ssh ssh: failed}]")
}

func TestMachineWarningDoesNotHideThatThePoolIsDegraded(t *testing.T) {
	lowOnDisk := machineIn("a", provisionrv1.Phase_PHASE_READY)
	lowOnDisk.Status.Warnings = []*provisionrv1.Failure{{Kind: provisionrv1.FailureKind_FAILURE_KIND_DISK}}
	pool := &provisionrv1.Pool{Status: &provisionrv1.PoolStatus{State: "degraded"}}
	var states []string
	for _, c := range poolConcerns(pool, nil, []*provisionrv1.Machine{lowOnDisk}, time.Unix(0, 0)) {
		states = append(states, c.State)
	}
	expectPrinted(t, states, "[degraded warning]")
}

func TestRecordsArePairedInBothDirections(t *testing.T) {
	hosts, others := pairRecords([]*provisionrv1.Record{
		{Name: "a.example.", Type: "A", Data: "192.0.2.10"}, {Name: "10.2.0.192.in-addr.arpa.", Type: "PTR", Data: "a.example."},
		{Name: "b.example.", Type: "A", Data: "192.0.2.9"}, {Name: "9.0-26.2.0.192.in-addr.arpa.", Type: "PTR", Data: "b.example."},
		{Name: "c.example.", Type: "AAAA", Data: "::1"}, {Name: "1." + strings.Repeat("0.", 31) + "ip6.arpa.", Type: "PTR", Data: "c.example."},
		{Name: "7.2.0.192.in-addr.arpa.", Type: "PTR", Data: "stray.example."},
	})
	expectPrinted(t, hosts, "[{192.0.2.9 [b.example] b.example} {192.0.2.10 [a.example] a.example} {::1 [c.example] c.example}]")
	expectPrinted(t, len(others), "1")
}

func TestAPageBeyondTheEndShowsTheLast(t *testing.T) {
	// Page 9 of 101 rows does not exist. The result has only row 101, and a link back to page 2.
	expectPrinted(t, lists.Paginate(&url.URL{RawQuery: "page=9&q=x"}, "page", make([]int, 101)), "{[0] 101 101 101 ?page=2&q=x }")
}
