package api

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/loss"
)

// approvedRequests has one function for each kind of change to pool web. The function plans the change, and returns a callback that
// sends the real request with the plan's fingerprint, as a client does after the user has approved the plan.
var approvedRequests = map[string]func(c *cluster) func() error{
	"apply": func(c *cluster) func() error {
		objects := []*provisionrv1.Object{pool("new", 0), pool("web", 2)}
		req := &provisionrv1.ApplyRequest{Objects: objects, RequestId: "once", Fingerprint: c.fingerprint(applyPlanReq(objects...))}
		return bindCall(c, provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply, req)
	},
	"scale": func(c *cluster) func() error {
		resize := applyPlanReq(pool("web", 2))
		resize.ScaleTo = new(uint32(2))
		req := &provisionrv1.ScalePoolRequest{Name: "web", Size: 2, RequestId: "once", Fingerprint: c.fingerprint(resize)}
		return bindCall(c, provisionrv1.NewPoolServiceClient(c.dialAs(operator)).ScalePool, req)
	},
	"delete": func(c *cluster) func() error {
		req := &provisionrv1.DeletePoolRequest{Name: "web", RequestId: "once", Fingerprint: c.planOne(deletePlanReq("Pool", "web")).Fingerprint}
		return bindCall(c, provisionrv1.NewPoolServiceClient(c.dialAs(operator)).DeletePool, req)
	},
	"undo": func(c *cluster) func() error {
		c.commit(c.poolWith("web", "timezone: Europe/Berlin"))
		undo := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).UndoRollout
		dry, err := undo(c.t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "web", To: 1, DryRun: true})
		c.must(err)
		return bindCall(c, undo, &provisionrv1.UndoRolloutRequest{
			Pool: "web", To: 1, Generation: dry.Generation, RequestId: "once", Fingerprint: dry.Fingerprint,
		})
	},
}

// bindCall returns a function that calls an RPC with req and returns its error.
func bindCall[Req, Resp, Option any](c *cluster, method func(context.Context, Req, ...Option) (Resp, error), req Req) func() error {
	return func() error {
		_, err := method(c.t.Context(), req)
		return errs.FromRPC(err)
	}
}

func (c *cluster) fingerprint(req *provisionrv1.PlanRequest) string {
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(c.t.Context(), req)
	c.must(err)
	return resp.Fingerprint
}

// Safeguard: A confirmed change is refused if its pool was resized before the request or the commit.
func TestChangeAfterApprovalIsRefused(t *testing.T) {
	for name, approve := range approvedRequests {
		for _, when := range []string{"before the request", "before the commit"} {
			t.Run(name+" "+when, func(t *testing.T) {
				c, _, race := newConsoleWithWebPool(t)
				call := approve(c)
				grow := func() { c.commit(pool("web", 5)) }
				if when == "before the commit" {
					race.beforeNextCommit(grow)
				} else {
					grow()
				}
				for range 2 {
					err := call()
					undoConflict := name == "undo" && errs.Is(err, errs.Conflict)
					if !errs.Is(err, errs.Stale) && !undoConflict {
						t.Errorf("got %v, want a refusal", err)
					}
				}
				c.wantSize("web", 5)
				if s := c.store.Read(); s.Pool("new") != nil || s.Pool("web").GetMetadata().GetDeleted() != nil {
					t.Error("the refused request created or deleted a pool")
				}
			})
		}
	}
}

func TestApprovalOutlastsUnrelatedChangesAndRetries(t *testing.T) {
	for name, approve := range approvedRequests {
		t.Run(name, func(t *testing.T) {
			c, _, race := newConsoleWithWebPool(t)
			call := approve(c)
			c.commit(pool("other", 1))
			c.touchMachine("web-1")
			race.beforeNextCommit(func() {
				c.commit(pool("other", 2))
				c.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Paused: new("lunch")})
			})
			c.must(call())
			after := c.store.Read().Pool("web")
			c.must(call())
			if !proto.Equal(after, c.store.Read().Pool("web")) {
				t.Error("the retry changed the pool")
			}
		})
	}
}

// An approved shrink is refused if, by the time of the commit, it would remove a different machine than the plan showed.
func TestOnlyTheApprovedMachineLeaves(t *testing.T) {
	c, _, race := newConsoleWithWebPool(t)
	call := approvedRequests["scale"](c)
	race.beforeNextCommit(func() { c.markProven(c.store.Read().Slot("web-3").GetHolder(), 1) })
	if err := call(); !errs.Is(err, errs.Stale) {
		t.Errorf("got %v, want a refusal: web-2 would go instead of web-3", err)
	}
	c.wantSize("web", 3)
}

// A move is taken back without a fingerprint. While that is being planned, the new machine of db-1 takes over.
func TestApplyCoversAHandOverDuringItsPlan(t *testing.T) {
	for name, edited := range map[string]bool{"same pool": false, "pool edited meanwhile": true} {
		t.Run(name, func(t *testing.T) {
			duringNextPlan := make(chan func(), 1)
			c, _, _ := twoClouds(t, func(config *Config) {
				future := config.Future
				config.Future = func(s *state.Snapshot, caller *provisionrv1.Caller, cmd *raftlogv1.Command) (*state.Snapshot, error) {
					select {
					case f := <-duringNextPlan:
						f()
					default:
					}
					return future(s, caller, cmd)
				}
			})
			c.addDBPool("provider: east")
			moveTo := func(provider string) *provisionrv1.Change {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				req := &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{c.poolWith("db", "provider: "+provider)}}
				resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(ctx, req)
				c.must(err)
				firstWave := &raftlogv1.ReleaseGeneration{
					Pool: "db", Generation: c.store.Read().Pool("db").GetMetadata().GetGeneration(),
					Machines: []string{c.store.Read().Slot("db-1").GetHolder()},
				}
				c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{ReleaseGeneration: firstWave}})
				return resp.Changes[0]
			}
			moveTo("west")
			const id = "m-replacement"
			create := &raftlogv1.CreateMachine{Id: id, Pool: "db", Index: 1, PoolGeneration: 2, Heir: true}
			c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_CreateMachine{CreateMachine: create}})
			duringNextPlan <- func() {
				handOver := &raftlogv1.HandOver{Slot: "db-1", Holder: c.store.Read().Slot("db-1").GetHolder(), Heir: id}
				c.mustDo(&raftlogv1.Command{Kind: &raftlogv1.Command_HandOver{HandOver: handOver}})
				c.setPhase(c.beginLaunch("db", 1), provisionrv1.Phase_PHASE_LAUNCHING, provisionrv1.Phase_PHASE_CONVERGING)
				c.markProven(id, 2)
				if edited {
					c.commitLocked(c.poolWith("db", "provider: west, timezone: UTC"))
				}
			}

			listed := slices.Contains(moveTo("east").Machines, "replace db-1")
			s := c.store.Read()
			permitted := loss.Recorded(s, s.Machine(id), time.Now()).Permission(s, time.Now()) != loss.None
			if want := !edited; listed != want || permitted != want {
				t.Errorf("the replacement of db-1 is listed: %v, and permitted: %v; want %v", listed, permitted, want)
			}
		})
	}
}

func TestDeletionFingerprintsAreValidInPlannedOrder(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	oldFingerprint := c.planOne(deletePlanReq("Pool", "web")).Fingerprint
	c.commit(c.poolWith("db", "firewall: {rules: [{name: sql, ports: ['5432'], from: ['pool:web']}]}"))
	c.addRunningMachine("db", 1)
	remove := provisionrv1.NewPoolServiceClient(c.dialAs(operator)).DeletePool
	if err := bindCall(c, remove, &provisionrv1.DeletePoolRequest{Name: "web", Fingerprint: oldFingerprint})(); !errs.Is(err, errs.Stale) {
		t.Fatalf("got %v, want a refusal: db began to refer to web after the plan", err)
	}
	both := &provisionrv1.PlanRequest{Deletions: []*provisionrv1.Deletion{{Kind: "Pool", Name: "db"}, {Kind: "Pool", Name: "web"}}}
	planned, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(t.Context(), both)
	c.must(err)
	for _, change := range planned.Changes {
		c.must(bindCall(c, remove, &provisionrv1.DeletePoolRequest{Name: change.Name, Fingerprint: change.Fingerprint})())
	}
}

func TestConsoleScalesOnlyAsShown(t *testing.T) {
	c, browser, _ := newConsoleWithWebPool(t)
	page := c.tab(browser, "/pools/web/scale?review&size=4")
	c.commit(pool("web", 5))
	page.submit("").wantText("nothing was changed")
	c.wantSize("web", 5)
	c.tab(browser, "/pools/web/scale?review&size=4").submit("")
	c.wantSize("web", 4)
}

func TestShrinkingAnAutoscaledPoolShowsTheLoss(t *testing.T) {
	c, browser, _ := newConsoleWithWebPool(t)
	web := pool("web", 3)
	web.GetPool().Spec.Jobs = &provisionrv1.Jobs{Busy: []string{"busy"}}
	web.GetPool().Spec.Scaling = &provisionrv1.Scaling{Max: 5, Spare: 1}
	c.commit(web)
	c.tab(browser, "/pools/web/scale?review&size=2").wantText("Machine web-3 is deleted")
}
