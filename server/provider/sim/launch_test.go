package sim_test

import (
	"context"
	"flag"
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// These tests measure how efficiently the real control loop uses a rate-limited API. They run in virtual time, so the results do not
// depend on the computer.
const (
	launchGoal = 1.15 // a multiple of the minimum time that the rate limits allow
	pollGoal   = 1.0  // calls a second
)

// withSimProvider adds a simulated cloud with EC2's rate limits to the configuration of the control loop's test harness. It also
// returns the cloud's provider.
func withSimProvider(t *testing.T, c reconciletest.Config) (reconciletest.Config, *sim.Provider) {
	t.Helper()
	p, err := sim.New(sim.Config{ClusterID: reconciletest.ClusterID})
	if err != nil {
		t.Fatal(err)
	}
	c.Providers = map[string]provider.Provider{"sim": p}
	c.Tick = 2 * time.Second
	c.Boot = 20 * time.Second
	c.Instances = func() (all []reconciletest.Instance) {
		for _, i := range p.Cloud().Instances() {
			all = append(all, reconciletest.Instance{
				MachineID: i.MachineID, ProviderID: i.ProviderID, Slot: i.Request.GetSlot(), Running: i.State == provider.Running,
			})
		}
		return all
	}
	return c, p
}

// measureLaunch returns how long it takes to launch a pool of the given size, and the minimum time that the rate limits allow.
func measureLaunch(t *testing.T, machines int) (took, minimum time.Duration) {
	t.Helper()
	c, p := withSimProvider(t, reconciletest.Config{})
	reconciletest.Run(t, c, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", uint32(machines))
		took = w.Until("all machines are launched", func(*state.Snapshot) bool { return len(p.Cloud().Instances()) >= machines })
		minimum = launchMinimum(machines, sim.EC2Limits()["launch"])
		w.Until("all machines are ready", w.Ready("web", machines))
		for op := range sim.EC2Limits() {
			t.Logf("%d calls of %s", p.Cloud().Calls(op), op)
		}
		if calls := p.Cloud().Calls("launch"); calls != uint64(machines) {
			t.Errorf("%d launches for %d machines, want one each", calls, machines)
		}
	})
	return took, minimum
}

// measurePolling returns how many API calls per second the control loop makes for a pool of ready machines.
func measurePolling(t *testing.T, machines int) (perSecond float64) {
	t.Helper()
	c, p := withSimProvider(t, reconciletest.Config{NoAgents: true})
	reconciletest.Run(t, c, func(ctx context.Context, w *reconciletest.World) {
		createReadyPool(t, w, p.Cloud(), "web", machines)
		w.Start(ctx, nil)
		time.Sleep(2 * time.Minute) // skip the initial listings of a new leader
		span := 10 * time.Minute
		if !depth.Full() {
			span = 2 * time.Minute
		}
		before := p.Cloud().Calls("")
		time.Sleep(span)
		perSecond = float64(p.Cloud().Calls("")-before) / span.Seconds()
		if !w.Ready("web", machines)(w.Read()) {
			t.Fatalf("the pool did not stay ready")
		}
	})
	return perSecond
}

// The default sizes are for CI. `make bench-launch` passes the sizes that the goals are stated for.
var (
	launchCount = flag.Int("launched", 100, "machines that TestLaunchRate launches")
	pollCount   = flag.Int("polled", 1100, "machines that TestPollRate polls")
)

func printResult(name string, value float64, unit string, goal float64) {
	outcome := "ok"
	if value > goal {
		outcome = "short"
	}
	fmt.Printf("RESULT %s %.3f %s goal %g %s\n", name, value, unit, goal, outcome)
}

func TestLaunchRate(t *testing.T) {
	took, minimum := measureLaunch(t, *launchCount)
	ratio := took.Seconds() / minimum.Seconds()
	fmt.Printf("launching %d machines took %s of virtual time; EC2's bucket of RunInstances allows it in %s\n", *launchCount, took, minimum)
	printResult(fmt.Sprintf("launch_%d_ratio", *launchCount), ratio, "x", launchGoal)
	if ratio > launchGoal {
		t.Errorf("launching took %.2f times the minimum, want at most %g", ratio, launchGoal)
	}
}

func TestPollRate(t *testing.T) {
	got := measurePolling(t, *pollCount)
	printResult(fmt.Sprintf("poll_%d_requests_per_second", *pollCount), got, "1/s", pollGoal)
	if got > pollGoal {
		t.Errorf("%.2f calls a second, want at most %g", got, pollGoal)
	}
}

// createReadyPool makes a pool of ready machines in the state and in the cloud, as if it had been launched long ago.
func createReadyPool(t *testing.T, w *reconciletest.World, cloud *sim.Cloud, pool string, machines int) {
	t.Helper()
	do := func(c *raftlogv1.Command) {
		if err := w.Do(c); err != nil {
			t.Fatalf("cannot apply %v: %v", c, err)
		}
	}
	w.Pool(pool, uint32(machines))
	id := func(n int) string { return fmt.Sprintf("m-steady%010d", n%machines) }
	generation := w.Read().Pool(pool).GetMetadata().GetGeneration()
	setPhase := func(id string, from, to provisionrv1.Phase, providerID string) {
		do(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: &raftlogv1.SetPhase{
			Id: id, From: []provisionrv1.Phase{from}, To: to, Reason: "it has long been so", ProviderId: providerID,
		}}})
	}
	// Create and launch the machines.
	requests := make([]*provisionrv1.LaunchRequest, machines)
	for n := range machines {
		do(&raftlogv1.Command{Kind: &raftlogv1.Command_CreateMachine{CreateMachine: &raftlogv1.CreateMachine{
			Id: id(n), Pool: pool, Index: uint32(n + 1), PoolGeneration: generation,
		}}})
		m := w.Read().Machine(id(n))
		requests[n] = &provisionrv1.LaunchRequest{
			MachineId: id(n), ClusterId: reconciletest.ClusterID, Attempt: 1, Pool: pool,
			Slot: m.GetSpec().GetSlot(), Address: m.GetStatus().GetAddress(),
		}
		do(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginLaunch{BeginLaunch: &raftlogv1.BeginLaunch{
			Launch: requests[n], Deadline: timestamppb.New(time.Now().Add(time.Hour)),
		}}})
	}
	cloud.Add(reconciletest.ClusterID, requests...)
	// Let their agents join.
	for n, i := range cloud.Instances() {
		if i.MachineID != id(n) {
			t.Fatalf("instance %d is of machine %s", n, i.MachineID)
		}
		setPhase(id(n), provisionrv1.Phase_PHASE_LAUNCHING, provisionrv1.Phase_PHASE_BOOTING, i.ProviderID)
		key := "key-" + id(n)
		do(&raftlogv1.Command{Kind: &raftlogv1.Command_BindKey{BindKey: &raftlogv1.BindKey{Id: id(n), Attempt: 1, KeyFingerprint: key}}})
		setPhase(id(n), provisionrv1.Phase_PHASE_BOOTING, provisionrv1.Phase_PHASE_JOINING, "")
		w.Connect(id(n), true)
		do(&raftlogv1.Command{Kind: &raftlogv1.Command_SessionSeen{SessionSeen: &raftlogv1.SessionSeen{Id: id(n), KeyFingerprint: key}}})
		setPhase(id(n), provisionrv1.Phase_PHASE_JOINING, provisionrv1.Phase_PHASE_CONVERGING, "")
	}
	// Each agent reports that it has converged, with a proof about itself and a proof about the next machine.
	for n := range machines {
		hash := reconciletest.DesiredHash(w.Read(), id(n))
		report := &raftlogv1.ReportMachine{Id: id(n), Agent: &provisionrv1.AgentStatus{
			Version: "1", DesiredHash: hash, Converged: true, PoolGeneration: generation,
		}}
		for _, about := range []string{id(n), id(n + 1)} {
			report.Proofs = append(report.Proofs, &provisionrv1.Proof{
				Machine: about, Assumption: "simulated", State: provisionrv1.ProofState_PROOF_STATE_PROVEN, DesiredHash: hash,
			})
		}
		do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}})
		setPhase(id(n), provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_READY, "")
	}
}
