package network

import (
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// losses must warn if the machine's expected address is not on any local interface.
func TestAnotherHostsAddressIsALoss(t *testing.T) {
	for address, want := range map[string]int{"127.0.0.1": 0, "203.0.113.77": 1} {
		got, err := losses(t.Context(), &desired.State{Machine: &agentv1.MachineComponent{Address: address}}, nil)
		if err != nil || len(got) != want {
			t.Errorf("%s: got %q, %v, want %d warnings", address, got, err, want)
		}
	}
}
