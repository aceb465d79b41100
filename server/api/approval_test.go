package api

import (
	"context"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// approvals plan a request about pool web as a viewer, and return a call that makes it as approved.
var approvals = map[string]func(c *cluster) func() error{
	"apply": func(c *cluster) func() error {
		objects := []*provisionrv1.Object{pool("new", 0), pool("web", 2)}
		req := &provisionrv1.ApplyRequest{Objects: objects, RequestId: "once", Fingerprint: c.fingerprint(applying(objects...))}
		return calling(c, provisionrv1.NewManifestServiceClient(c.as(operator)).Apply, req)
	},
	"scale": func(c *cluster) func() error {
		resize := applying(pool("web", 2))
		resize.ScaleTo = new(uint32(2))
		req := &provisionrv1.ScalePoolRequest{Name: "web", Size: 2, RequestId: "once", Fingerprint: c.fingerprint(resize)}
		return calling(c, provisionrv1.NewPoolServiceClient(c.as(operator)).ScalePool, req)
	},
	"delete": func(c *cluster) func() error {
		req := &provisionrv1.DeletePoolRequest{Name: "web", RequestId: "once", Fingerprint: c.planned(deleting("Pool", "web")).Fingerprint}
		return calling(c, provisionrv1.NewPoolServiceClient(c.as(operator)).DeletePool, req)
	},
	"undo": func(c *cluster) func() error {
		c.commit(c.poolWith("web", "timezone: Europe/Berlin"))
		undo := provisionrv1.NewRolloutServiceClient(c.as(operator)).UndoRollout
		dry, err := undo(c.t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "web", To: 1, DryRun: true})
		c.ok(err)
		return calling(c, undo, &provisionrv1.UndoRolloutRequest{
			Pool: "web", To: 1, Generation: dry.Generation, RequestId: "once", Fingerprint: dry.Fingerprint,
		})
	},
}

func calling[Req, Resp, Option any](c *cluster, method func(context.Context, Req, ...Option) (Resp, error), req Req) func() error {
	return func() error {
		_, err := method(c.t.Context(), req)
		return errs.FromRPC(err)
	}
}

func (c *cluster) fingerprint(req *provisionrv1.PlanRequest) string {
	resp, err := provisionrv1.NewManifestServiceClient(c.as(viewer)).Plan(c.t.Context(), req)
	c.ok(err)
	return resp.Fingerprint
}

// Safeguard: A confirmed change is refused if its pool was resized before the request or the commit.
func TestChangeAfterApprovalIsRefused(t *testing.T) {
	for name, approve := range approvals {
		for _, when := range []string{"before the request", "before the commit"} {
			t.Run(name+" "+when, func(t *testing.T) {
				c, _, race := editing(t)
				call := approve(c)
				grow := func() { c.commit(pool("web", 5)) }
				if when == "before the commit" {
					race.before(grow)
				} else {
					grow()
				}
				for range 2 {
					err := call()
					if refused := errs.Is(err, errs.Stale) || name == "undo" && errs.Is(err, errs.Conflict); !refused {
						t.Errorf("got %v, want a refusal", err)
					}
				}
				c.hasSize("web", 5)
				if s := c.store.Read(); s.Pool("new") != nil || s.Pool("web").GetMetadata().GetDeleted() != nil {
					t.Error("something was applied")
				}
			})
		}
	}
}

func TestApprovalOutlastsUnrelatedChangesAndRetries(t *testing.T) {
	for name, approve := range approvals {
		t.Run(name, func(t *testing.T) {
			c, _, race := editing(t)
			call := approve(c)
			c.commit(pool("other", 1))
			c.touch("web-1")
			race.before(func() {
				c.commit(pool("other", 2))
				c.steered(&raftlogv1.SteerRollout{Pool: "web", Paused: new("lunch")})
			})
			c.ok(call())
			after := c.store.Read().Pool("web")
			c.ok(call())
			if !proto.Equal(after, c.store.Read().Pool("web")) {
				t.Error("the retry changed the pool")
			}
		})
	}
}

func TestOnlyTheApprovedMachineLeaves(t *testing.T) {
	c, _, race := editing(t)
	call := approvals["scale"](c)
	race.before(func() { c.proves(c.store.Read().Slot("web-3").GetHolder(), 1) })
	if err := call(); !errs.Is(err, errs.Stale) {
		t.Errorf("got %v, want a refusal: web-2 would go instead of web-3", err)
	}
	c.hasSize("web", 3)
}

func TestApprovedDeletionsHoldInTheirOrder(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	alone := c.planned(deleting("Pool", "web")).Fingerprint
	c.commit(c.poolWith("db", "firewall: {rules: [{name: sql, ports: ['5432'], from: ['pool:web']}]}"))
	c.running("db", 1)
	remove := provisionrv1.NewPoolServiceClient(c.as(operator)).DeletePool
	if err := calling(c, remove, &provisionrv1.DeletePoolRequest{Name: "web", Fingerprint: alone})(); !errs.Is(err, errs.Stale) {
		t.Fatalf("got %v, want a refusal: db has come to refer to web", err)
	}
	both := &provisionrv1.PlanRequest{Deletions: []*provisionrv1.Deletion{{Kind: "Pool", Name: "db"}, {Kind: "Pool", Name: "web"}}}
	planned, err := provisionrv1.NewManifestServiceClient(c.as(viewer)).Plan(t.Context(), both)
	c.ok(err)
	for _, change := range planned.Changes {
		c.ok(calling(c, remove, &provisionrv1.DeletePoolRequest{Name: change.Name, Fingerprint: change.Fingerprint})())
	}
}

func TestConsoleScalesOnlyAsShown(t *testing.T) {
	c, browser, _ := editing(t)
	page := c.tab(browser, "/pools/web/scale?review&size=4")
	c.commit(pool("web", 5))
	page.press("").shows("nothing was changed")
	c.hasSize("web", 5)
	c.tab(browser, "/pools/web/scale?review&size=4").press("")
	c.hasSize("web", 4)
}

func TestShrinkingAnAutoscaledPoolShowsTheLoss(t *testing.T) {
	c, browser, _ := editing(t)
	web := pool("web", 3)
	web.GetPool().Spec.Jobs = &provisionrv1.Jobs{Busy: []string{"busy"}}
	web.GetPool().Spec.Scaling = &provisionrv1.Scaling{Max: 5, Spare: 1}
	c.commit(web)
	c.tab(browser, "/pools/web/scale?review&size=2").shows("Machine web-3 is deleted")
}
