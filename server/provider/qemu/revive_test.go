package qemu

import (
	"errors"
	"path/filepath"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/host/machines"
	"github.com/provisionr/provisionr/server/provider/host/process"
)

// After a host reboot, a machine that Run is about to restart must be listed as starting. If it were listed as stopped while its agent
// is silent, the control loop might replace it and delete its disks.
func TestMachineAwaitingRestartIsNotStopped(t *testing.T) {
	store, err := machines.Open(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	r := record{Process: process.Process{Boot: "an earlier boot"}, Started: true, Machine: machine{ID: "m-1"}}
	if err := errors.Join(
		store.Commit(&provisionrv1.LaunchRequest{MachineId: "m-1", Address: "10.88.0.2"}),
		files.WriteJSON(filepath.Join(store.Path("m-1"), recordFile), r),
	); err != nil {
		t.Fatal(err)
	}
	p := &Provider{Host: machines.Host{Machines: store}}
	if !p.abandoned("m-1") {
		t.Error("the machine would not be restarted")
	}
	if i, err := p.instance(t.Context(), "m-1"); err != nil || i.State != provider.Starting {
		t.Errorf("the machine is %s (%v), want starting", i.State, err)
	}
}
