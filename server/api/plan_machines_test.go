package api

import (
	"bytes"
	"context"
	"encoding/hex"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/machine/desired"
	"github.com/provisionr/provisionr/server/state"
)

// future implements Config.Future: it applies a command to a copy of the state.
func (c *cluster) future(from *state.Snapshot, caller *provisionrv1.Caller, cmd *raftlogv1.Command) (*state.Snapshot, error) {
	copied := from.Fork()
	entry, err := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{
		Id: newID(), Time: timestamppb.Now(), Caller: caller, FeatureLevel: fsm.Level, Command: cmd,
	}}})
	if err != nil {
		return nil, err
	}
	results := fsm.New(copied, fsm.Level, slog.New(slog.DiscardHandler)).Apply(copied.Read().Version().GetIndex()+1, entry)
	if results[0].Err != nil {
		return nil, results[0].Err
	}
	return copied.Read(), nil
}

func preview(s *state.Snapshot, id string) (*agentv1.Preview, error) {
	return (&desired.Compiler{Newest: true}).Preview(s, id)
}

// newAgent is the hash of the agent binary that the servers offer.
var newAgent = bytes.Repeat([]byte{7}, 32)

func agentProgram(goarch string) []byte {
	if goarch == "arm64" {
		return nil
	}
	return newAgent
}

// poolOf returns the pool component of the desired state in a preview request.
func poolOf(t *testing.T, ask *agentv1.Ask) *agentv1.PoolComponent {
	t.Helper()
	for i, ref := range ask.GetPreview().GetDesired().GetComponents() {
		if ref.GetName() == "pool" {
			pool := &agentv1.PoolComponent{}
			component := ask.GetPreview().GetComponents()[i]
			if err := proto.Unmarshal(component.GetBody(), pool); err != nil || !bytes.Equal(component.GetHash(), ref.GetHash()) {
				t.Fatalf("component %v: %v", ref, err)
			}
			return pool
		}
	}
	t.Fatal("no component of the pool")
	return nil
}

func poolWithVariables(name string, size uint32, variables map[string]string) *provisionrv1.Object {
	o := pool(name, size)
	o.GetPool().Spec.Variables = variables
	return o
}

func TestPlanMachines(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 3, map[string]string{"v": "1"}))
	c.commit(poolWithVariables("db", 1, nil))
	web1, web2 := c.addRunningMachine("web", 1), c.addRunningMachine("web", 2)
	db := c.addRunningMachine("db", 1)
	// The agent of web-2 is not connected. The other agents report two differences unless the variable v is 1.
	c.agents.ask = func(_ context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
		if id == web2 {
			return nil, errs.New(errs.Unavailable, "not connected").WithHint("look at its console")
		}
		result := &agentv1.PreviewResult{Checked: 9}
		if v := poolOf(t, ask).GetVariables()["v"]; v != "1" {
			result.Differences = []*agentv1.ResourceChange{{Resource: "file//etc/v", Diff: "-1\n+" + v + strings.Repeat("x", 2*maxDiff)}, {Resource: "package", Error: "locked"}}
		}
		return &agentv1.Answer{Kind: &agentv1.Answer_Preview{Preview: result}}, nil
	}
	plan := func(role provisionrv1.Role, req *provisionrv1.PlanMachinesRequest) (map[string]*provisionrv1.MachinePlan, error) {
		t.Helper()
		resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(role)).PlanMachines(t.Context(), req)
		plans := map[string]*provisionrv1.MachinePlan{}
		for _, m := range resp.GetMachines() {
			plans[m.GetMachine()] = m
		}
		return plans, errs.FromRPC(err)
	}
	wantError := func(plans map[string]*provisionrv1.MachinePlan, slot, want string) {
		t.Helper()
		if got := plans[slot].GetError(); got != want {
			t.Errorf("%s: error %q, want %q", slot, got, want)
		}
	}

	before := c.store.Read().Version()
	plans, err := plan(viewer, &provisionrv1.PlanMachinesRequest{Pool: "web"})
	c.must(err)
	if got := plans["web-1"]; len(plans) != 3 || got.GetId() != web1 || got.GetChecked() != 9 || len(got.GetResources()) != 0 || got.GetError() != "" {
		t.Errorf("plans = %v, want 3, and web-1 with 9 checked resources and no difference", plans)
	}
	wantError(plans, "web-2", "not connected (look at its console)")
	wantError(plans, "web-3", "it does not exist yet: it would be created")
	if plans, err := plan(viewer, &provisionrv1.PlanMachinesRequest{}); err != nil || len(plans) != 4 {
		t.Errorf("all pools: %v, error %v; want 4 plans", plans, err)
	}

	// With objects, machines are compared with the state after applying them.
	changed := &provisionrv1.PlanMachinesRequest{
		Objects: []*provisionrv1.Object{poolWithVariables("web", 1, map[string]string{"v": "2"}), poolWithVariables("new", 1, nil)},
	}
	if _, err := plan(viewer, changed); !errs.Is(err, errs.Denied) {
		t.Errorf("a viewer's request with objects: got %v, want Denied", err)
	}
	plans, err = plan(operator, changed)
	c.must(err)
	got := plans["web-1"].GetResources()
	if len(got) != 2 || !strings.HasPrefix(got[0].GetDiff(), "-1\n+2x") || len(got[0].GetDiff()) != maxDiff || got[1].GetError() != "locked" {
		t.Errorf("resources = %v, want a truncated diff and the error locked", got)
	}
	wantError(plans, "web-2", "it would be deleted")
	wantError(plans, "new-1", "it does not exist yet: it would be created")
	if plans["db-1"] != nil || plans["web-3"] != nil {
		t.Errorf("plans = %v, want neither db-1 nor web-3", plans)
	}
	replaced := poolWithVariables("db", 1, nil)
	replaced.GetPool().Spec.Os.Release = "13"
	plans, err = plan(operator, &provisionrv1.PlanMachinesRequest{Objects: []*provisionrv1.Object{replaced}})
	c.must(err)
	if got := plans["db-1"]; got.GetId() != db || !strings.HasPrefix(got.GetError(), "it would be replaced: ") {
		t.Errorf("plan = %v, want db-1 to be replaced", got)
	}
	for what, req := range map[string]*provisionrv1.PlanMachinesRequest{
		"no such pool":               {Pool: "none"},
		"no such pool, with objects": {Objects: []*provisionrv1.Object{poolWithVariables("web", 1, nil)}, Pool: "none"},
		"negative timeout":           {Timeout: durationpb.New(-time.Second)},
	} {
		if _, err := plan(operator, req); err == nil {
			t.Errorf("%s: no error", what)
		}
	}
	wrong := poolWithVariables("web", 1, nil)
	wrong.GetPool().Spec.Network = "none"
	if _, err := plan(operator, &provisionrv1.PlanMachinesRequest{Objects: []*provisionrv1.Object{wrong}}); !errs.Is(err, errs.Invalid) {
		t.Errorf("unknown network: got %v, want Invalid", err)
	}
	// Planning writes nothing. The two allowed log entries are from dialAs, which created the viewer and the operator.
	after := c.store.Read()
	poolsChanged := after.Pool("new") != nil || after.Pool("web").GetMetadata().GetGeneration() != 1
	if poolsChanged || after.Version().GetIndex() > before.GetIndex()+2 {
		t.Error("a plan has changed something")
	}
}

func TestPlansAreBounded(t *testing.T) {
	var bytesLeft atomic.Int64
	bytesLeft.Store(250)
	long := &agentv1.ResourceChange{Resource: "file//a", Diff: strings.Repeat("x", 100)}
	first, _ := resourcePlans([]*agentv1.ResourceChange{long, long}, &bytesLeft)
	if len(first) != 2 || len(first[1].Diff) != 100 {
		t.Errorf("first machine = %v, want both diffs in full", first)
	}
	second, _ := resourcePlans([]*agentv1.ResourceChange{long, long}, &bytesLeft)
	if len(second) != 1 || second[0].Resource != "and 2 more: select a single pool to see more" || second[0].Diff != "" {
		t.Errorf("second machine = %v, want only a count, because the space is used up", second)
	}
	bytesLeft.Store(maxPreviewBytes)
	many, _ := resourcePlans(make([]*agentv1.ResourceChange, maxResources+7), &bytesLeft)
	if len(many) != maxResources+1 || !strings.HasPrefix(many[maxResources].Resource, "and 7 more") {
		t.Errorf("got %d entries, want %d resources and a count of 7 more", len(many), maxResources)
	}
}

// report commits an agent's status report.
func (c *cluster) report(id string, status *provisionrv1.AgentStatus) {
	c.t.Helper()
	status.Reported = timestamppb.Now()
	_, err := c.Do(c.t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{
		ReportMachine: &raftlogv1.ReportMachine{Id: id, Agent: status},
	}})
	c.must(err)
}

// upgrade calls UpgradeAgents, and returns one line per machine with its name, its state and the beginning of any error.
func (c *cluster) upgrade(selector string, timeout time.Duration) (out []string, err error) {
	c.t.Helper()
	stream, err := provisionrv1.NewMachineServiceClient(c.dialAs(operator)).UpgradeAgents(c.t.Context(), &provisionrv1.UpgradeAgentsRequest{
		Selector: selector, Timeout: durationpb.New(timeout),
	})
	c.must(err)
	for {
		r, err := stream.Recv()
		if err != nil {
			return out, errs.FromRPC(err)
		}
		text, _, _ := strings.Cut(r.Error, ":")
		out = append(out, strings.TrimSpace(r.Machine+" "+r.State+" "+text))
	}
}

// Safeguard: Agents are upgraded one machine of each pool at a time, and no more after a failure.
func TestUpgradeAgents(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 4, nil))
	var ids []string
	for i := range uint32(4) {
		ids = append(ids, c.addRunningMachine("web", i+1))
	}
	var asked []string
	c.agents.ask = func(_ context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
		if u := ask.GetUpgrade(); !bytes.Equal(u.GetSha256(), newAgent) || u.GetVersion() != "v0" {
			t.Errorf("upgrade request = %v, want the new agent's hash and v0", u)
		}
		asked = append(asked, c.store.Read().Machine(id).GetSpec().GetSlot())
		switch id {
		case ids[2]:
			return nil, errs.New(errs.Conflict, "no room on its disk")
		case ids[3]:
			t.Error("the upgrade of web-4 began after that of web-3 had failed")
		}
		go func() {
			// The old agent reports once more before the new agent does.
			c.report(id, &provisionrv1.AgentStatus{Version: "v0", Program: "01"})
			c.report(id, &provisionrv1.AgentStatus{Version: "v0", Program: hex.EncodeToString(newAgent)})
		}()
		// The session ends before the agent responds.
		return nil, errs.New(errs.Canceled, "its session ended")
	}
	c.report(ids[0], &provisionrv1.AgentStatus{Version: "v-1", Program: hex.EncodeToString(newAgent)})
	c.report(ids[1], &provisionrv1.AgentStatus{Version: "v0", Program: "01"})
	got, err := c.upgrade("pool/web", time.Minute)
	if want := []string{"web-1 current", "web-2 upgraded", "web-3 failed no room on its disk"}; !slices.Equal(got, want) {
		t.Errorf("%q, error %v, want %q", got, err, want)
	}
	if want := []string{"web-2", "web-3"}; !slices.Equal(asked, want) {
		t.Errorf("asked %q, want %q", asked, want)
	}
	if got, err := c.upgrade("nobody", time.Minute); !errs.Is(err, errs.NotFound) {
		t.Errorf("unknown machine: got %q, error %v, want NotFound", got, err)
	}
}

// Safeguard: An agent is not restarted while it applies a change in its machine's turn.
func TestUpgradeWaitsForATurn(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 1, nil))
	id := c.addRunningMachine("web", 1)
	c.setPhase(id, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_READY)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		c.report(id, &provisionrv1.AgentStatus{Version: "v0"})
		return &agentv1.Answer{}, nil
	}
	begin := &raftlogv1.BeginTurn{Id: id, Deadline: timestamppb.New(time.Now().Add(time.Minute))}
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginTurn{BeginTurn: begin}})
	got, err := c.upgrade("web-1", time.Millisecond)
	if len(got) != 1 || !strings.HasPrefix(got[0], "web-1 failed its turn has not ended") {
		t.Errorf("during the turn: %q, error %v, want a failure", got, err)
	}
	end := &raftlogv1.EndTurn{Id: id, Since: c.store.Read().Machine(id).GetStatus().GetTurn().GetSince()}
	c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_EndTurn{EndTurn: end}})
	if got, err := c.upgrade("web-1", time.Minute); !slices.Equal(got, []string{"web-1 upgraded"}) {
		t.Errorf("after the turn: %q, error %v, want an upgrade", got, err)
	}
}

func TestUpgradeGoesOnPastMachinesThatComeAndGo(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 4, nil))
	c.addMachine("web", 1)
	c.setPhase(c.beginLaunch("web", 1), provisionrv1.Phase_PHASE_LAUNCHING, provisionrv1.Phase_PHASE_BOOTING)
	first, deleted := c.addRunningMachine("web", 2), c.addRunningMachine("web", 3)
	c.addRunningMachine("web", 4)
	c.agents.ask = func(_ context.Context, id string, _ *agentv1.Ask) (*agentv1.Answer, error) {
		if id == first {
			c.setPhase(deleted, provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_TERMINATING)
		}
		c.report(id, &provisionrv1.AgentStatus{Version: "v0"})
		return &agentv1.Answer{}, nil
	}
	got, err := c.upgrade("pool/web", time.Minute)
	if want := []string{"web-2 upgraded", "web-4 upgraded"}; !slices.Equal(got, want) {
		t.Errorf("%q, error %v, want %q", got, err, want)
	}
}

func TestUpgradeTimeoutVersionFallbackAndMissingBinary(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 2, nil))
	web1, web2 := c.addRunningMachine("web", 1), c.addRunningMachine("web", 2)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) { return &agentv1.Answer{}, nil }
	if got, _ := c.upgrade("web-1", time.Millisecond); !slices.Equal(got, []string{"web-1 failed the new agent has not connected within 1ms"}) {
		t.Errorf("got %q, want a timeout", got)
	}
	// An agent that reports no hash is identified by its version.
	c.report(web1, &provisionrv1.AgentStatus{Version: "v0"})
	if got, _ := c.upgrade("web-1", time.Minute); !slices.Equal(got, []string{"web-1 current"}) {
		t.Errorf("got %q, want web-1 current", got)
	}
	_, err := c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{
		ReportMachine: &raftlogv1.ReportMachine{Id: web2, Facts: &provisionrv1.Facts{Architecture: "aarch64"}},
	}})
	c.must(err)
	if got, _ := c.upgrade("web-2", time.Minute); len(got) != 1 || !strings.HasPrefix(got[0], "web-2 failed the servers have no agent for arm64") {
		t.Errorf("got %q, want a failure because there is no agent for arm64", got)
	}
}

func TestSlowDownloadLeavesTheNewAgentItsTime(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 1, nil))
	c.addRunningMachine("web", 1)
	c.agents.ask = func(ctx context.Context, _ string, _ *agentv1.Ask) (*agentv1.Answer, error) {
		<-ctx.Done() // The download ends at the last moment.
		return &agentv1.Answer{}, nil
	}
	const timeout = 200 * time.Millisecond
	start := time.Now()
	if got, _ := c.upgrade("web-1", timeout); time.Since(start) < 2*timeout {
		t.Errorf("%q after %s, want %s for the download and as much for the new agent", got, time.Since(start), timeout)
	}
}

// An upgrade fails as soon as the old agent reports a rollback, without waiting for the timeout. Earlier rollbacks are ignored.
func TestUpgradeThatIsRolledBack(t *testing.T) {
	c := newCluster(t)
	c.commit(poolWithVariables("web", 1, nil))
	id := c.addRunningMachine("web", 1)
	reportRollback := func(why string) {
		_, err := c.Do(t.Context(), nil, newID(), &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
			Id: id, Events: []*provisionrv1.Event{{Machine: id, Reason: "ResourceFailed", Failure: &provisionrv1.Failure{Subject: "agent/upgrade", Cause: why}}},
		}}})
		c.must(err)
	}
	reportRollback("an earlier one")
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		reportRollback("it had no session in time")
		return &agentv1.Answer{}, nil
	}
	if got, _ := c.upgrade("web-1", time.Hour); !slices.Equal(got, []string{"web-1 failed it had no session in time"}) {
		t.Errorf("got %q, want the cause of the latest rollback", got)
	}
}

func TestPlanWarnsOfMustDrainWithoutAWorkflow(t *testing.T) {
	c, o := newCluster(t), pool("db", 1)
	o.GetPool().Spec.Rollout = &provisionrv1.RolloutPolicy{MustDrain: new(true)}
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), &provisionrv1.ApplyRequest{
		Objects: []*provisionrv1.Object{o},
	})
	c.must(err)
	if got := strings.Join(resp.Changes[0].Warnings, "; "); !strings.Contains(got, "mustDrain protects nothing") {
		t.Errorf("warnings = %s, want one about mustDrain", got)
	}
}

func TestPlanMachinesCoversOnlyGrantedPools(t *testing.T) {
	c := newTenants(t)
	c.agents.ask = func(context.Context, string, *agentv1.Ask) (*agentv1.Answer, error) {
		return &agentv1.Answer{Kind: &agentv1.Answer_Preview{Preview: &agentv1.PreviewResult{}}}, nil
	}
	manifests := provisionrv1.NewManifestServiceClient(c.dial(c.userWith("team", "grants: [{pool: web, role: operator, owner: true}]")))
	workflow := c.objectWith("Workflow", "greet", "steps: [{name: greet, machines: {pool: web, steps: [{script: id}]}}]")
	for name, objects := range map[string][]*provisionrv1.Object{"no manifest": nil, "only a workflow": {workflow}} {
		resp, err := manifests.PlanMachines(t.Context(), &provisionrv1.PlanMachinesRequest{Objects: objects})
		if got := resp.String(); err != nil || !strings.Contains(got, "web-1") || strings.Contains(got, "payroll") {
			t.Errorf("%s: got %s and error %v, want only the machines of web", name, got, err)
		}
		if resp, err := manifests.PlanMachines(t.Context(), &provisionrv1.PlanMachinesRequest{Objects: objects, Pool: "payroll"}); err == nil {
			t.Errorf("%s: got %v for another team's pool", name, resp)
		}
	}
}
