package network

import (
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// `reach` warns that the firewall of a machine on a maintenance hold may be out of date, and says how to release the machine.
func TestReachWarnsOnlyOfHeldMachines(t *testing.T) {
	var out strings.Builder
	warnOfHolds(&out, []*provisionrv1.Machine{
		{Spec: &provisionrv1.MachineSpec{Slot: "db-1"}, Status: &provisionrv1.MachineStatus{Hold: &provisionrv1.Hold{}}},
		{Spec: &provisionrv1.MachineSpec{Slot: "db-2"}},
	})
	if got := out.String(); !strings.Contains(got, "machine release db-1") || strings.Contains(got, "db-2") {
		t.Errorf("got %q, want a warning about db-1 only", got)
	}
}

func TestReachWarnsOfPortsThatAreCutOff(t *testing.T) {
	var out strings.Builder
	cut := &provisionrv1.Failure{Subject: "peer.ports"}
	warnOfCutPorts(&out, []*provisionrv1.Machine{
		{Spec: &provisionrv1.MachineSpec{Slot: "db-1"}, Status: &provisionrv1.MachineStatus{Failure: cut}},
		{Spec: &provisionrv1.MachineSpec{Slot: "db-2"}},
		{Spec: &provisionrv1.MachineSpec{Slot: "db-3"}, Status: &provisionrv1.MachineStatus{Warnings: []*provisionrv1.Failure{cut}}},
	})
	if got := out.String(); !strings.Contains(got, "on db-1, db-3:") {
		t.Errorf("got %q, want a warning about db-1 and db-3", got)
	}
}
