package api

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: The plan that lifts a protection lists the deletions that resume, and a ttl that overrides keepAtLeast.
func TestLiftingAProtectionNamesWhatResumes(t *testing.T) {
	db := func(protect bool) *provisionrv1.Object {
		o := pool("db", 3)
		s := o.GetPool().Spec
		s.Ttl, s.MachineTtl = durationpb.New(8*time.Hour), durationpb.New(time.Hour)
		s.Safety = &provisionrv1.Safety{Protect: protect, KeepAtLeast: 2}
		return o
	}
	c := newCluster(t)
	c.commit(db(true))
	request := &provisionrv1.PlanRequest{Objects: []*provisionrv1.Object{db(false)}}
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(t.Context(), request)
	c.must(err)
	for _, want := range []string{"safety.protect is lifted", "deleted 8h after", "replaced 1h after", "although safety.keepAtLeast is 2"} {
		if got := strings.Join(resp.Changes[0].Losses, "\n"); !strings.Contains(got, want) {
			t.Errorf("the losses lack %q:\n%s", want, got)
		}
	}
}

// A pool's protection against deletion can be lifted even if its spec refers to another pool that does not exist any more.
func TestProtectionIsLiftedAlthoughANeighbourIsGone(t *testing.T) {
	o := pool("db", 1)
	spec.Default(o)
	db := o.GetPool()
	db.Spec.Firewall.SshFrom, db.Spec.Safety.Protect = []string{"pool:gone"}, true
	c := newCluster(t)
	c.commit(o)
	db.Spec = spec.WithProtection(db.Spec, false)
	_, err := provisionrv1.NewManifestServiceClient(c.dialAs(operator)).Apply(t.Context(), &provisionrv1.ApplyRequest{
		Objects: []*provisionrv1.Object{o},
	})
	if err != nil || state.Protected(c.store.Read().Pool("db")) {
		t.Errorf("the pool is still protected: %v", err)
	}
}
