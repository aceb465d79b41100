package api

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/origin"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func (c *cluster) applyFrom(from *provisionrv1.Origin, o *provisionrv1.Object) *provisionrv1.Change {
	c.t.Helper()
	req := &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}, Origins: map[string]*provisionrv1.Origin{"web": from}}
	resp, err := provisionrv1.NewManifestServiceClient(c.as(operator)).Apply(c.t.Context(), req)
	c.ok(err)
	return resp.GetChanges()[0]
}

func TestOriginOutlivesOtherChangesAndTellsOfThem(t *testing.T) {
	c := newCluster(t)
	conn := c.as(admin)
	pools, rollouts := provisionrv1.NewPoolServiceClient(conn), provisionrv1.NewRolloutServiceClient(conn)
	says := func(after string, changed bool) {
		t.Helper()
		p, err := pools.GetPool(t.Context(), &provisionrv1.GetPoolRequest{Name: "web"})
		c.ok(err)
		got := origin.Of(p)
		if !strings.Contains(got, "from web .yaml with test by operator on 20") || strings.Contains(got, "since") != changed {
			t.Errorf("after %s: %q", after, got)
		}
	}
	c.commit(c.poolWith("web", ""))
	if change := c.applyFrom(origin.New("test", "web\n.yaml"), c.poolWith("web", "")); change.GetAction() != "none" || change.GetGeneration() != 1 {
		t.Errorf("an origin is a change: %v", change)
	}
	says("the apply", false)
	c.steered(&raftlogv1.SteerRollout{Pool: "web", Paused: new("lunch")})
	says("a pause", false)
	forged := c.poolWith("web", "packages: [jq]")
	forged.GetPool().Origin = origin.New("other", "other.yaml")
	_, err := provisionrv1.NewManifestServiceClient(conn).Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{forged}})
	c.ok(err)
	says("an edit", true)
	_, err = rollouts.UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "web", To: 1})
	c.ok(err)
	_, err = pools.ScalePool(t.Context(), &provisionrv1.ScalePoolRequest{Name: "web", Size: 5})
	c.ok(err)
	says("an undo and a resize", true)
	c.applyFrom(origin.New("test", "web\n.yaml"), c.poolWith("web", ""))
	says("the next apply", false)
	if c.applyFrom(&provisionrv1.Origin{}, c.poolWith("web", "")); c.store.Read().Pool("web").GetOrigin() != nil {
		t.Error("an empty origin does not remove the pool's")
	}
}

func TestOlderClustersApplyWithoutTheOrigin(t *testing.T) {
	c := newCluster(t)
	c.user("operator", operator)
	older, tx := proto.CloneOf(c.store.Read().Cluster()), c.store.Begin()
	older.FeatureLevel = 5
	tx.PutCluster(older)
	c.ok(tx.Commit())
	c.store.Publish()
	if c.applyFrom(origin.New("test", "web.yaml"), pool("web", 1)).GetAction() != "create" || c.store.Read().Pool("web").GetOrigin() != nil {
		t.Errorf("got %v", c.store.Read().Pool("web"))
	}
}

func TestAnEmptyVersionOnlyCreates(t *testing.T) {
	c := newCluster(t)
	manifests := provisionrv1.NewManifestServiceClient(c.as(operator))
	for size, want := range []errs.Kind{"", errs.Conflict} {
		o := pool("web", uint32(size))
		o.GetPool().Metadata.Version = &provisionrv1.Version{}
		if _, err := manifests.Apply(t.Context(), &provisionrv1.ApplyRequest{Objects: []*provisionrv1.Object{o}}); errs.KindOf(errs.FromRPC(err)) != want {
			t.Errorf("apply %d: %v", size, err)
		}
	}
}
