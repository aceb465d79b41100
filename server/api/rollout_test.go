package api

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/losstest"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/interruption"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
)

func (c *cluster) mustDo(cmd *raftlogv1.Command) {
	c.t.Helper()
	_, err := c.Do(c.t.Context(), nil, newID(), cmd)
	c.must(err)
}

// markProven makes a machine READY, and records that it has passed the checks of a generation (numbered version) of its pool's spec.
// The pool gets its package lock first, as it would from its first machine.
func (c *cluster) markProven(id string, generation uint64) {
	c.t.Helper()
	c.resolveLock(c.store.Read().Machine(id).GetSpec().GetPool())
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: &raftlogv1.SetPhase{
		Id: id, From: []provisionrv1.Phase{c.store.Read().Machine(id).GetStatus().GetPhase()}, To: provisionrv1.Phase_PHASE_READY,
		ProvenGeneration: generation,
	}}})
}

func (c *cluster) setAgentStatus(id string, agent *provisionrv1.AgentStatus) {
	c.t.Helper()
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{Id: id, Agent: agent}}})
}

func (c *cluster) steerRollout(s *raftlogv1.SteerRollout) {
	c.t.Helper()
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: s}})
}

// zkPool returns the pool zk of three machines, with the variable colour. If pause is true, its rollouts wait for approval after the
// first machine.
func zkPool(colour string, pause bool) *provisionrv1.Object {
	o := pool("zk", 3)
	o.GetPool().Spec.Variables = map[string]string{"colour": colour}
	if pause {
		o.GetPool().Spec.Rollout = &provisionrv1.RolloutPolicy{Pause: true}
	}
	return o
}

// newClusterInRollout returns a cluster and the IDs of the three machines of its pool zk. Generation 1 (blue) is proven on all of them,
// and generation 2 (red) has been applied but has reached none.
func newClusterInRollout(t *testing.T, pause bool) (*cluster, []string) {
	t.Helper()
	c := newCluster(t)
	api := provisionrv1.NewManifestServiceClient(c.dialAs(operator))
	apply := func(o *provisionrv1.Object) {
		_, err := api.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}})
		c.must(err)
	}
	apply(zkPool("blue", pause))
	var machines []string
	for i := range uint32(3) {
		machines = append(machines, c.addRunningMachine("zk", i+1))
		c.markProven(machines[i], 1)
	}
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Done: true})
	apply(zkPool("red", pause))
	return c, machines
}

func (c *cluster) rollout() *provisionrv1.RolloutStatus {
	c.t.Helper()
	r, err := provisionrv1.NewRolloutServiceClient(c.dialAs(viewer)).GetRollout(c.t.Context(), &provisionrv1.GetRolloutRequest{Pool: "zk"})
	c.must(err)
	return r
}

// statusLine formats a rollout's state, its reason and the first suggested command.
func statusLine(r *provisionrv1.RolloutStatus) string {
	out := r.State + ": " + r.Reason
	if len(r.Remedies) > 0 {
		out += " (" + r.Remedies[0].Command + ")"
	}
	return out
}

// TestRolloutStatus takes one rollout through its stages, and checks the status after each. A turn is a machine's permission to
// interrupt its services.
func TestRolloutStatus(t *testing.T) {
	c, machines := newClusterInRollout(t, true)
	release := func(ids ...string) {
		c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{
			ReleaseGeneration: &raftlogv1.ReleaseGeneration{Pool: "zk", Generation: 2, Machines: ids},
		}})
	}
	text := func(s string) *string { return &s }
	setWaitReason := func(kind provisionrv1.WaitKind, message string) {
		c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Wait: &provisionrv1.RolloutWait{Kind: kind, Message: message}})
	}
	degradeFirstMachine := func(kind provisionrv1.FailureKind, cause string) {
		c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: &raftlogv1.SetPhase{
			Id: machines[0], From: []provisionrv1.Phase{provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_DEGRADED},
			To: provisionrv1.Phase_PHASE_DEGRADED, Reason: cause, Failure: &provisionrv1.Failure{Kind: kind, Cause: cause},
		}}})
	}
	for _, step := range []struct {
		name string
		do   func()
		want string
	}{
		{"applied", func() {}, "progressing: 0 of 3 machines have the change"},
		{"released to zk-1", func() { release(machines[0]) }, "progressing: zk-1: it is applying and checking the change"},
		{"zk-1 needs a turn", func() {
			c.setAgentStatus(machines[0], &provisionrv1.AgentStatus{Interrupts: []string{"restart zookeeper.service: /etc/zoo.cfg changes"},
				TakesTurns: true})
		}, "progressing: zk-1 waits until it may be interrupted: restart zookeeper.service: /etc/zoo.cfg changes"},
		{"a check blocks the turn", func() { setWaitReason(provisionrv1.WaitKind_WAIT_KIND_CHECKS, "check leader holds on 0 machines") },
			"waiting: check leader holds on 0 machines"},
		{"zk-1 has its turn", func() {
			setWaitReason(provisionrv1.WaitKind_WAIT_KIND_UNSPECIFIED, "")
			c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginTurn{BeginTurn: &raftlogv1.BeginTurn{
				Id: machines[0], Reason: "restart zookeeper.service", Deadline: timestamppb.New(time.Now().Add(time.Minute)),
			}}})
		}, "progressing: zk-1 is being interrupted: restart zookeeper.service (provisionr rollout pause zk)"},
		{"zk-1 fails", func() {
			c.setAgentStatus(machines[0], &provisionrv1.AgentStatus{Message: "zookeeper.service: bad config", Failed: true, TakesTurns: true})
		}, "waiting: zk-1 fails: zookeeper.service: bad config (provisionr describe machine zk-1)"},
		{"zk-1 starts slowly", func() {
			c.setAgentStatus(machines[0], &provisionrv1.AgentStatus{TakesTurns: true})
			degradeFirstMachine(provisionrv1.FailureKind_FAILURE_KIND_CHECK, "nothing listens")
		}, "progressing: zk-1 is being interrupted: restart zookeeper.service (provisionr rollout pause zk)"},
		{"zk-1 crashes", func() { degradeFirstMachine(provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP, "crash loop") },
			"waiting: zk-1 fails: crash loop (provisionr describe machine zk-1)"},
		{"halted", func() { c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Halted: text("zk-1 fails with it")}) },
			"halted: zk-1 fails with it (provisionr rollout undo zk)"},
		{"proven after all", func() {
			c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Halted: text("")})
			c.setAgentStatus(machines[0], &provisionrv1.AgentStatus{Converged: true, TakesTurns: true})
			c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_EndTurn{EndTurn: &raftlogv1.EndTurn{
				Id: machines[0], Since: c.store.Read().Machine(machines[0]).GetStatus().GetTurn().GetSince(),
			}}})
			c.markProven(machines[0], 2)
		}, "waiting: the change works on 1 machine and is waiting for approval (provisionr rollout resume zk)"},
		{"paused", func() { c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Paused: text("asked for by ann")}) },
			"paused: asked for by ann (provisionr rollout resume zk)"},
		{"all paused", func() {
			c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Paused: text("")})
			c.steerRollout(&raftlogv1.SteerRollout{Paused: text("the night of the audit")})
		}, "paused: cluster-wide pause: the night of the audit (provisionr rollout resume --all)"},
		{"done", func() {
			c.steerRollout(&raftlogv1.SteerRollout{Paused: text("")})
			release()
			for _, id := range machines {
				c.markProven(id, 2)
			}
		}, "done: every machine has the latest change and has passed its proofs"},
		{"zk-2 is being replaced", func() {
			_, err := c.Do(t.Context(), nil, newID(), losstest.Replace(machines[1]))
			c.must(err)
			c.setPhase(machines[1], provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_TERMINATING)
		}, "progressing: zk-2: it is terminating"},
	} {
		step.do()
		if got := statusLine(c.rollout()); got != step.want {
			t.Errorf("%s: %s\nwant %s", step.name, got, step.want)
		}
	}
}

func TestWaitingApplyLearnsOfARollback(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	failed := make(chan error)
	go func() {
		req := &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{zkPool("green", false)}, Wait: durationpb.New(time.Minute)}
		_, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), req)
		failed <- errs.FromRPC(err)
	}()
	for changed := c.store.Watch(); c.store.Read().Revision("zk", 3) == nil; changed = c.store.Watch() {
		<-changed
	}
	_, err := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "zk"})
	c.must(err)
	const want = "generation 3 of pool zk was rolled back to generation 1: asked for by operator"
	if err := <-failed; !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want a conflict that says %q", err, want)
	}
}

// Safeguard: Applying at once affects only the machines that do not have the generation yet.
func TestSteerRollout(t *testing.T) {
	c, machines := newClusterInRollout(t, true)
	api, ctx := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)), t.Context()
	// wantResponse returns a function that checks an RPC's message and its Changed flag.
	wantResponse := func(want string, changed bool) func(*provisionrv1.SteerRolloutResponse, error) {
		return func(r *provisionrv1.SteerRolloutResponse, err error) {
			t.Helper()
			c.must(err)
			if !strings.Contains(r.Message, want) || r.Changed != changed {
				t.Errorf("changed %v: %s; want %v: %s", r.Changed, r.Message, changed, want)
			}
		}
	}
	resume, pause := &provisionrv1.ResumeRolloutRequest{Pool: "zk"}, &provisionrv1.PauseRolloutRequest{Pool: "zk"}
	wantResponse("there is nothing to resume: pool zk is neither paused nor halted", false)(api.ResumeRollout(ctx, resume))
	wantResponse("pool zk is paused", true)(api.PauseRollout(ctx, pause))
	wantResponse("paused already: asked for by operator", false)(api.PauseRollout(ctx, pause))
	wantResponse("paused individually: zk", true)(api.PauseRollout(ctx, &provisionrv1.PauseRolloutRequest{Reason: "an audit"}))
	wantResponse("the cluster-wide pause still applies", true)(api.ResumeRollout(ctx, resume))
	wantResponse("they were paused: an audit (asked for by operator)", true)(api.ResumeRollout(ctx, &provisionrv1.ResumeRolloutRequest{}))
	wantResponse("there is nothing to resume", false)(api.ResumeRollout(ctx, &provisionrv1.ResumeRolloutRequest{}))
	wantResponse("0 of 3 machines have it, and the rest stay unchanged", true)(api.AbortRollout(ctx, &provisionrv1.AbortRolloutRequest{Pool: "zk"}))
	wantResponse("is already halted", false)(api.AbortRollout(ctx, &provisionrv1.AbortRolloutRequest{Pool: "zk"}))
	wantResponse("retrying generation 2 of pool zk; it was halted: asked for by operator", true)(api.ResumeRollout(ctx, resume))

	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{
		ReleaseGeneration: &raftlogv1.ReleaseGeneration{Pool: "zk", Generation: 2, Machines: machines[:1]},
	}})
	c.markProven(machines[0], 2)
	wantResponse("generation 2 of pool zk is approved for the remaining machines", true)(api.ResumeRollout(ctx, resume))
	if r := c.store.Read().Pool("zk").GetRollout(); r.GetApproved() != 2 || r.GetPaused()+r.GetHalted() != "" {
		t.Errorf("rollout = %v, want generation 2 approved, and neither paused nor halted", r)
	}

	waitsForTurn := func(id string) bool {
		compiled, err := new(desired.Compiler).Compile(c.store.Read(), id)
		c.must(err)
		return compiled.Desired().GetWait()
	}
	atOnce := &provisionrv1.ResumeRolloutRequest{Pool: "zk", AtOnce: true}
	wantResponse("all machines of pool zk are applying generation 2 at once", true)(api.ResumeRollout(ctx, atOnce))
	wantResponse("already applying", false)(api.ResumeRollout(ctx, atOnce))
	if !waitsForTurn(machines[0]) || waitsForTurn(machines[1]) {
		t.Error("want zk-1, which has the generation, to wait for turns, and zk-2 not to")
	}

	_, err := api.ResumeRollout(ctx, &provisionrv1.ResumeRolloutRequest{Pool: "zk", Generation: 1})
	if err = errs.FromRPC(err); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "is now at generation 2") {
		t.Errorf("resuming an outdated generation: got %v, want Conflict", err)
	}
	_, err = provisionrv1.NewRolloutServiceClient(c.dialAs(viewer)).PauseRollout(ctx, pause)
	if !errs.Is(errs.FromRPC(err), errs.Denied) {
		t.Errorf("a viewer pauses: got %v, want Denied", err)
	}
}

func TestSecondUndoIsNoRedo(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	api, bad := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)), zkPool("red", false)
	bad.GetPool().Spec.Packages = []*provisionrv1.Package{{Name: "patch"}}
	apply := &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{bad}}
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), apply)
	c.must(err)
	c.resolveLock("zk")
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Done: true})
	for _, dryRun := range []bool{true, false} {
		undone, err := api.UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "zk", DryRun: dryRun})
		c.must(err)
		if got := strings.Join(undone.GetChange().GetWarnings(), "\n"); !strings.Contains(got, "package patch stays installed") {
			t.Errorf("dry run %v: got the warnings %q, want one about the package", dryRun, got)
		}
	}
	c.steerRollout(&raftlogv1.SteerRollout{Pool: "zk", Done: true})
	again, err := api.UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "zk"})
	if err = errs.FromRPC(err); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "was undone") {
		t.Errorf("got generation %d and %v, want a refusal", again.GetTo(), err)
	}
}

func TestUndoAfterScalingSaysThatItLeavesTheSize(t *testing.T) {
	c := newCluster(t)
	pool := &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{zkPool("blue", false)}}
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), pool)
	c.must(err)
	_, err = provisionrv1.NewPoolServiceClient(c.dialAs(operator)).ScalePool(t.Context(), &provisionrv1.ScalePoolRequest{Name: "zk", Size: 4})
	c.must(err)
	for _, to := range []uint64{0, 1} {
		_, err := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "zk", To: to})
		if err = errs.FromRPC(err); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "an undo leaves size, protection") {
			t.Errorf("to generation %d: got %v, want a refusal that says what an undo leaves alone", to, err)
		}
	}
}

// Safeguard: An undo keeps the pool's size.
func TestUndoRollout(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	api, ctx := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)), t.Context()
	_, err := provisionrv1.NewPoolServiceClient(c.dialAs(operator)).ScalePool(ctx, &provisionrv1.ScalePoolRequest{Name: "zk", Size: 2})
	c.must(err)

	plan, err := api.UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: "zk", DryRun: true})
	c.must(err)
	fields := plan.GetChange().GetFields()
	if plan.To != 1 || plan.Generation != 3 || len(fields) != 1 || fields[0].GetAfter() != "blue" {
		t.Errorf("dry run = %v, want only the colour reverted, from generation 3 to 1", plan)
	}
	undone, err := api.UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: "zk", Generation: plan.Generation})
	c.must(err)
	row := c.store.Read().Pool("zk")
	if undone.Generation != 4 || row.GetSpec().GetVariables()["colour"] != "blue" || row.GetSpec().GetSize() != 2 {
		t.Errorf("after undo: %v, want generation 4, blue and size 2", row)
	}
	// A second undo does not bring the bad generation back.
	_, err = api.UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: "zk"})
	if err = errs.FromRPC(err); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "already has the configuration of generation 1") {
		t.Errorf("undone twice: got %v, want Conflict", err)
	}
	_, err = api.UndoRollout(ctx, &provisionrv1.UndoRolloutRequest{Pool: "zk", To: 9})
	if !errs.Is(errs.FromRPC(err), errs.NotFound) {
		t.Errorf("no such generation: got %v, want NotFound", err)
	}

	history, err := api.ListRevisions(ctx, &provisionrv1.ListRevisionsRequest{Pool: "zk"})
	c.must(err)
	var lines []string
	for _, r := range history.Revisions {
		lines = append(lines, strings.Join(r.Changes, ","))
	}
	if !slices.Equal(lines, []string{"variables", "size", "variables", ""}) || history.Revisions[0].As != 1 || !history.Revisions[3].Proven {
		t.Errorf("history = %v, want the undo to 1, the resize, the change and the proven first generation", history.Revisions)
	}
	diff, err := api.DiffRevisions(ctx, &provisionrv1.DiffRevisionsRequest{Pool: "zk", From: 1, To: 2})
	c.must(err)
	if len(diff.Fields) != 1 || diff.Fields[0].Before != "blue" || diff.Fields[0].After != "red" {
		t.Errorf("diff = %v, want blue to red", diff)
	}
}

func TestReplaceMachine(t *testing.T) {
	c, machines := newClusterInRollout(t, false)
	api, ctx := provisionrv1.NewMachineServiceClient(c.dialAs(operator)), t.Context()
	// check sends a request, and checks the response's Changed flag and the recorded reason for replacing zk-2.
	check := func(r *provisionrv1.ReplaceMachineRequest, changed bool, want string) {
		t.Helper()
		got, err := api.ReplaceMachine(ctx, r)
		c.must(err)
		if now := c.store.Read().Machine(machines[1]).GetStatus().GetReplace(); got.Changed != changed || now != want {
			t.Errorf("got %v and the reason %q; want changed %t and %q", got, now, changed, want)
		}
	}
	check(&provisionrv1.ReplaceMachineRequest{Name: "zk-2", Reason: "a bad disk"}, true, "a bad disk (asked for by operator)")
	check(&provisionrv1.ReplaceMachineRequest{Name: "zk-2"}, false, "a bad disk (asked for by operator)")
	check(&provisionrv1.ReplaceMachineRequest{Name: "zk-2", Cancel: true}, true, "")
	check(&provisionrv1.ReplaceMachineRequest{Name: "zk-2", Cancel: true}, false, "")
}

func TestReplaceMachineMentionsAPause(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	conn := c.dialAs(operator)
	_, err := provisionrv1.NewRolloutServiceClient(conn).PauseRollout(t.Context(), &provisionrv1.PauseRolloutRequest{Pool: "zk"})
	c.must(err)
	got, err := provisionrv1.NewMachineServiceClient(conn).ReplaceMachine(t.Context(), &provisionrv1.ReplaceMachineRequest{Name: "zk-2"})
	if err != nil || !strings.Contains(got.Message, "its pool is paused") {
		t.Errorf("ReplaceMachine = %v, %v, want a message about the pause", got, err)
	}
}

// Safeguard: Removing a machine takes the one that was named, and first says what is lost with it.
func TestRemoveMachine(t *testing.T) {
	c, _ := newClusterInRollout(t, false)
	api, ctx := provisionrv1.NewMachineServiceClient(c.dialAs(operator)), t.Context()
	plan, err := api.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: "zk-1", DryRun: true})
	c.must(err)
	want := []string{"machine zk-1 is deleted, and everything on it is lost", "name zk-1.provisionr.internal is removed"}
	if pool := c.store.Read().Pool("zk"); !slices.Equal(plan.Losses, want) || plan.Size != 2 || pool.GetSpec().GetSize() != 3 {
		t.Errorf("dry run = %v, actual size %d; want the losses %q, planned size 2 and actual size 3", plan, pool.GetSpec().GetSize(), want)
	}
	done, err := api.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: "zk-1", RequestId: "once"})
	c.must(err)
	again, err := api.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: "zk-1", RequestId: "once"})
	c.must(err)
	pool := c.store.Read().Pool("zk")
	if left := slices.Collect(state.Numbers(pool)); done.Size != 2 || again.Size != 2 || !slices.Equal(left, []uint32{2, 3}) {
		t.Errorf("removal = %v, retry = %v, slots = %v; want size 2 and slots 2 and 3", done, again, left)
	}
	_, err = api.RemoveMachine(ctx, &provisionrv1.RemoveMachineRequest{Name: "zk-1"})
	if !errs.Is(errs.FromRPC(err), errs.Conflict) {
		t.Errorf("removed twice: got %v, want Conflict", err)
	}

	// A later plan starts from the remaining machines, zk-2 and zk-3.
	smaller := zkPool("red", false)
	smaller.GetPool().Spec.Size = 1
	smaller.GetPool().Spec.Firewall = &provisionrv1.Firewall{SshFrom: []string{"machine:zk-2", "machine:zk-9"}}
	next, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(ctx, &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{smaller}})
	c.must(err)
	if got := next.Changes[0].Machines; !slices.Contains(got, "delete zk-3") || slices.Contains(got, "delete zk-2") || slices.Contains(got, "create zk-1") {
		t.Errorf("plan for size 1 = %q, want zk-3 deleted and zk-2 retained", got)
	}
	if got := strings.Join(next.Changes[0].Warnings, "\n"); !strings.Contains(got, "machine:zk-9") || strings.Contains(got, "machine:zk-2") {
		t.Errorf("warnings = %q, want one about the unknown zk-9 and none about zk-2", got)
	}
}

// A plan lists the interruptions that the agents predict, and names the machines that could not be queried.
func TestPlanSaysWhatIsInterrupted(t *testing.T) {
	c, machines := newClusterInRollout(t, false)
	// A completed turn lets the plan estimate how long the rollout will take.
	begin := &raftlogv1.BeginTurn{Id: machines[0], Deadline: timestamppb.New(time.Now().Add(time.Minute))}
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginTurn{BeginTurn: begin}})
	end := &raftlogv1.EndTurn{Id: machines[0], Since: c.store.Read().Machine(machines[0]).GetStatus().GetTurn().GetSince()}
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_EndTurn{EndTurn: end}})
	for _, id := range machines {
		c.setAgentStatus(id, &provisionrv1.AgentStatus{Converged: true, TakesTurns: true, Level: c.store.Read().FeatureLevel()})
	}
	c.agents.connected, c.agents.justConnected = map[string]bool{machines[0]: true}, machines[1:2]
	c.agents.ask = func(_ context.Context, _ string, ask *agentv1.Ask) (*agentv1.Answer, error) {
		result := &agentv1.PreviewResult{Checked: 9}
		if poolOf(t, ask).GetVariables()["colour"] == "green" {
			restart := interruption.Restart([]string{"zookeeper.service"}, "/etc/zoo.cfg changes")
			result.Differences = []*agentv1.ResourceChange{{Resource: "file//etc/zoo.cfg", Interruptions: restart}}
		}
		return &agentv1.Answer{Kind: &agentv1.Answer_Preview{Preview: result}}, nil
	}
	plan := func(role provisionrv1.Role, o *provisionrv1.Object) []string {
		r, err := provisionrv1.NewManifestServiceClient(c.dialAs(role)).Plan(t.Context(), &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{o}})
		c.must(err)
		return r.Changes[0].Interrupts
	}
	bigger := zkPool("red", false)
	bigger.GetPool().Spec.Size = 4
	for _, tt := range []struct {
		name string
		role provisionrv1.Role
		o    *provisionrv1.Object
		want []string
	}{
		{"a restart", operator, zkPool("green", false), []string{
			"restart zookeeper.service: /etc/zoo.cfg changes, on 2 machines, one at a time, in 2 waves, taking about 1s",
			"unknown for zk-3: the agent is not connected",
		}},
		{"nothing", operator, zkPool("yellow", false), []string{"nothing on 2 machines", "unknown for zk-3: the agent is not connected"}},
		{"only the size", operator, bigger, nil},
		{"a viewer", viewer, zkPool("green", false),
			[]string{"unknown for zk-1, zk-2, zk-3: previewing a manifest on machines requires the operator role"}},
	} {
		if got := plan(tt.role, tt.o); !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// Safeguard: Resuming a rollout at once is refused while all pools are paused, and a later pause makes machines wait again.
func TestAtOnceDoesNotOverrideAClusterWidePause(t *testing.T) {
	c, machines := newClusterInRollout(t, false)
	api := provisionrv1.NewRolloutServiceClient(c.dialAs(operator))
	atOnce := func() error {
		_, err := api.ResumeRollout(t.Context(), &provisionrv1.ResumeRolloutRequest{Pool: "zk", AtOnce: true})
		return errs.FromRPC(err)
	}
	c.steerRollout(&raftlogv1.SteerRollout{Paused: new("a freeze")})
	if err := atOnce(); !errs.Is(err, errs.Conflict) {
		t.Errorf("got %v during the freeze, want a conflict", err)
	}
	c.steerRollout(&raftlogv1.SteerRollout{Paused: new("")})
	c.must(atOnce())
	c.steerRollout(&raftlogv1.SteerRollout{Paused: new("a freeze")})
	compiled, err := new(desired.Compiler).Compile(c.store.Read(), machines[0])
	c.must(err)
	if !compiled.Desired().GetWait() {
		t.Error("Wait = false after the pause, want the machine to wait for its turn again")
	}
}
