package main

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestARebootIsAwaitedUntilItIsOverOrThePoolShowsIt(t *testing.T) {
	put := func(phase provisionrv1.Phase, reboot *provisionrv1.Reboot) *provisionrv1.WatchResponse {
		object := &provisionrv1.Object{Kind: &provisionrv1.Object_Machine{Machine: &provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m"}, Spec: &provisionrv1.MachineSpec{Slot: "web-1"},
			Status: &provisionrv1.MachineStatus{Phase: phase, Reboot: reboot},
		}}}
		return &provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Put{Put: object}}
	}
	for name, end := range map[string]*provisionrv1.WatchResponse{
		"back":        put(provisionrv1.Phase_PHASE_READY, nil),
		"unreachable": put(provisionrv1.Phase_PHASE_UNREACHABLE, &provisionrv1.Reboot{}),
		"removed":     {Delta: &provisionrv1.WatchResponse_Removed{Removed: &provisionrv1.Removed{Kind: "machines", Name: "m"}}},
	} {
		seen := watched{pool: &provisionrv1.Pool{}}
		if seen.update(put(provisionrv1.Phase_PHASE_READY, &provisionrv1.Reboot{})); seen.obstacle() != "web-1 is rebooting" {
			t.Fatalf("waits for %q", seen.obstacle())
		}
		if seen.update(end); len(seen.rebooting) > 0 || seen.pool == nil {
			t.Errorf("%s: got %+v, want the pool and no reboot", name, seen)
		}
	}
}
