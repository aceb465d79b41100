package api

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Safeguard: The plan lists a new ttl, machineTtl, jobs.done or scaling as a loss.
func TestPlanNamesLaterDeletions(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("ci", 3))
	after := pool("ci", 0)
	s := after.GetPool().Spec
	s.Ttl, s.MachineTtl = durationpb.New(8*time.Hour), durationpb.New(time.Hour)
	s.Jobs, s.Scaling = &provisionrv1.Jobs{Busy: []string{"busy"}, Done: []string{"done"}}, &provisionrv1.Scaling{Max: 5, Spare: 1}
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(t.Context(), &provisionrv1.PlanRequest{
		Objects: []*provisionrv1.Object{after},
	})
	c.must(err)
	for _, want := range []string{
		"the pool and its machines are deleted 8h after this is applied",
		"each machine is replaced 1h after its launch",
		"an idle machine is replaced as soon as jobs.done succeeds on it",
		"the size moves between 0 and 5, starting at 3; machines that are not needed for 5m are deleted",
	} {
		if got := resp.Changes[0].Losses; !slices.Contains(got, want) {
			t.Errorf("losses %q lack %q", got, want)
		}
	}
}

// Safeguard: An undo never brings an earlier ttl back.
func TestUndoBringsNoTTLBack(t *testing.T) {
	c := newCluster(t)
	first := pool("ci", 0)
	first.GetPool().Spec.Ttl, first.GetPool().Spec.Timezone = durationpb.New(time.Hour), "UTC"
	spec.Default(first)
	c.commit(first)
	c.commit(pool("ci", 0))
	_, err := provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "ci", To: 1})
	c.must(err)
	if p := c.store.Read().Pool("ci"); p.GetSpec().GetTimezone() != "UTC" || p.GetFleet() != nil {
		t.Errorf("after the undo: %v, want the old time zone but no expiry", p)
	}
}

// Safeguard: The plan lists the removal of a setting that protects data as a loss.
func TestDataProtectionIsNotDroppedSilently(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("db", 3))
	protected := pool("db", 3)
	s := protected.GetPool().Spec
	s.Timezone, s.Rollout, s.Safety = "UTC", &provisionrv1.RolloutPolicy{MustDrain: new(true)}, &provisionrv1.Safety{KeepAtLeast: 3}
	c.commit(protected)
	resp, err := provisionrv1.NewManifestServiceClient(c.dialAs(viewer)).Plan(t.Context(), &provisionrv1.PlanRequest{
		Objects: []*provisionrv1.Object{pool("db", 3)},
	})
	c.must(err)
	for _, want := range []string{"rollout.mustDrain is removed: machines are deleted even if they have not drained", "safety.keepAtLeast falls from 3 to 0"} {
		if got := resp.Changes[0].Losses; !slices.Contains(got, want) {
			t.Errorf("losses %q lack %q", got, want)
		}
	}
	// An undo does not remove these settings either.
	_, err = provisionrv1.NewRolloutServiceClient(c.dialAs(operator)).UndoRollout(t.Context(), &provisionrv1.UndoRolloutRequest{Pool: "db", To: 1})
	c.must(err)
	if s := c.store.Read().Pool("db").GetSpec(); s.GetTimezone() != "" || !s.GetRollout().GetMustDrain() || s.GetSafety().GetKeepAtLeast() != 3 {
		t.Errorf("after the undo: %v, want no time zone, with mustDrain and keepAtLeast unchanged", s)
	}
}
