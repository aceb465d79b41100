package openstack

import (
	"testing"

	"github.com/provisionr/provisionr/server/provider"
)

func TestStartWorksFromEveryStoppedStatus(t *testing.T) {
	c := newFakeCloud()
	p := c.provider(t, "c1").(*Provider)
	launch(t, p, requestWithDisks("m-1"))
	for _, status := range []string{"SHUTOFF", "PAUSED", "SUSPENDED", "SHELVED", "SHELVED_OFFLOADED", "ERROR"} {
		c.SetStatus("m-1", status)
		// Start must be idempotent.
		for range 2 {
			if err := p.Start(t.Context(), "m-1", ""); err != nil {
				t.Errorf("from %s: %v", status, err)
			}
		}
		if server, err := p.InstanceOf(t.Context(), "m-1", ""); err != nil || stateOf(server) != provider.Running {
			t.Errorf("from %s: got %+v, %v, want a running server", status, server, err)
		}
	}
	if n := c.Restarts("m-1"); n != 1 {
		t.Errorf("got %d hard reboots, want only the one from ERROR", n)
	}
}
