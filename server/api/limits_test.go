package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestPlanningEndsWithItsCaller(t *testing.T) {
	c := newCluster(t)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	objects := []*provisionrv1.Object{pool("web", 1)}
	_, admitted := admit(gone, c.store.Read(), objects)
	_, planned := plan(gone, c.store.Read(), c.store.Read(), objects)
	for step, err := range map[string]error{"prepare": prepare(gone, objects), "admit": admitted, "plan": planned} {
		if !errs.Is(err, errs.Canceled) {
			t.Errorf("%s: got %v, want a cancellation", step, err)
		}
	}
}
