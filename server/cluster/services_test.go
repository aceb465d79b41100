package cluster

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: A rotation counts as behind only the ready machines of pools that have certificates.
func TestRotationWaitsForReadyMachines(t *testing.T) {
	store := state.New()
	tx := store.Begin()
	certificates := []*provisionrv1.ServiceCertificate{{Path: "/tls"}}
	tx.Put(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "tls"}, Spec: &provisionrv1.PoolSpec{Certificates: certificates}})
	tx.Put(&provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "plain"}, Spec: &provisionrv1.PoolSpec{}})
	put := func(pool, slot string, phase provisionrv1.Phase) {
		tx.Put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: "m-" + slot}, Spec: &provisionrv1.MachineSpec{Pool: pool, Slot: slot},
			Status: &provisionrv1.MachineStatus{Phase: phase},
		})
	}
	// A rotation of the CA for users' services waits for the machines that machinesBehind returns. None of these machines has reported
	// that it has the current CAs, but only tls-1 delays the rotation: tls-2 is already broken, and plain-1 uses no certificates.
	put("tls", "tls-1", provisionrv1.Phase_PHASE_READY)
	put("tls", "tls-2", provisionrv1.Phase_PHASE_DEGRADED)
	put("plain", "plain-1", provisionrv1.Phase_PHASE_READY)
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	if got := machinesBehind(store.Read()); !slices.Equal(got, []string{"tls-1"}) {
		t.Errorf("got %v, want tls-1", got)
	}
}
