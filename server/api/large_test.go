package api

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api/fanout"
)

func TestHiddenMachinesDoNotFillAPage(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("db", 5))
	c.commit(pool("web", 5))
	var want, got []string
	for i := range uint32(5) {
		c.addMachine("db", i+1)
		want = append(want, c.addMachine("web", i+1))
	}
	guest := provisionrv1.NewMachineServiceClient(c.dial(c.userWith("guest", "grants: [{pool: web, role: viewer}]")))
	req := &provisionrv1.ListMachinesRequest{PageSize: 2}
	for range 3 {
		page, err := guest.ListMachines(t.Context(), req)
		c.must(err)
		for _, m := range page.Machines {
			got = append(got, m.GetMetadata().GetName())
		}
		req.PageToken = page.GetNextPageToken()
	}
	if slices.Sort(want); !slices.Equal(got, want) || req.PageToken != "" {
		t.Errorf("three pages contain %v and end with token %q, want %v", got, req.PageToken, want)
	}
}

func TestVerifyAsksATenthOfALargePoolAtOnce(t *testing.T) {
	c := newCluster(t)
	const atOnce = fanout.Limit + 1
	c.commit(pool("web", verifyRounds*atOnce))
	tx := c.store.Begin()
	for i := range verifyRounds * atOnce {
		tx.Put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: fmt.Sprint("m-", i)}, Spec: &provisionrv1.MachineSpec{Pool: "web"},
			Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_READY},
		})
	}
	c.must(tx.Commit())
	c.store.Publish()
	// Each fake agent blocks until atOnce calls are in progress.
	var asked atomic.Int32
	full := make(chan struct{})
	c.agents.verify = func(ctx context.Context, _ string) error {
		if asked.Add(1) == atOnce {
			close(full)
		}
		select {
		case <-full:
		case <-ctx.Done():
			t.Errorf("fewer than %d machines are asked at once", atOnce)
		}
		return nil
	}
	_, err := provisionrv1.NewPoolServiceClient(c.dialAs(operator)).VerifyPool(t.Context(), &provisionrv1.VerifyPoolRequest{Pool: "web"})
	c.must(err)
}
