package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/call"
	"github.com/provisionr/provisionr/server/plan"
)

func TestPlanningStopsWhenContextIsCancelled(t *testing.T) {
	c := newCluster(t)
	cancelledCtx, cancel := context.WithCancel(t.Context())
	cancel()
	objects := []*provisionrv1.Object{pool("web", 1)}
	_, planErr := plan.Make(cancelledCtx, plan.Request{Before: c.store.Read(), Apply: objects})
	for step, err := range map[string]error{"prepare": call.PrepareObjects(cancelledCtx, objects), "plan": planErr} {
		if !errs.Is(err, errs.Canceled) {
			t.Errorf("%s: got %v, want a cancellation", step, err)
		}
	}
}
