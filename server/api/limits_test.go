package api

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestValidationEndsWithItsCaller(t *testing.T) {
	c := newCluster(t)
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	objects := []*provisionrv1.Object{pool("web", 1)}
	_, admitted := admit(gone, c.store.Read(), objects)
	for step, err := range map[string]error{"prepare": prepare(gone, objects), "admit": admitted} {
		if !errs.Is(err, errs.Canceled) {
			t.Errorf("%s: got %v, want a cancellation", step, err)
		}
	}
}
