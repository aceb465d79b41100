package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

func TestPlanningEndsWithItsCaller(t *testing.T) {
	c := newCluster(t)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	objects := []*provisionrv1.Object{pool("web", 1)}
	_, admitted := admit(gone, c.store.Read(), objects)
	_, planned := request(gone, c.store.Read(), c.store.Read()).Applying(gone, objects)
	for step, err := range map[string]error{"prepare": prepare(gone, objects), "admit": admitted, "plan": planned} {
		if !errs.Is(err, errs.Canceled) {
			t.Errorf("%s: got %v, want a cancellation", step, err)
		}
	}
}

func TestRequestCannotSayWhatWasWritten(t *testing.T) {
	n := &provisionrv1.Network{Written: &provisionrv1.NetworkSpec{Cidr: "10.9.0.0/24"}}
	if got := withoutOutputFields([]*provisionrv1.Object{state.ObjectOf(n)})[0].GetNetwork().GetWritten(); got != nil {
		t.Errorf("written is %v, want none", got)
	}
}
